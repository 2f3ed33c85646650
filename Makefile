# On Linux, new users need only `make demo` and `make test`. Both create .venv if it is missing.
# Ray, h5py and ONNX Runtime need the version in .python-version. Without it, the default Python is used.
PYTHON ?= $(shell name=python$$(cat .python-version); $$name -V > /dev/null 2>&1 && echo $$name || echo python3)
VENV := .venv
BIN := $(VENV)/bin
CONSTRAINTS := $(VENV)/constraints.txt
DEMO ?= demo
# The demo's tiny network needs no GPU, and `auto` would stop at a GPU that torch cannot use.
DEVICE ?= cpu
SOAK ?= soak
# Further arguments for pytest.
TEST_OPTIONS :=
PYTEST := $(BIN)/python -m tests $(TEST_OPTIONS)
# The markers of the tests that `make test` runs. Default: the quick tests of the study's core.
TESTS :=
DATA ?= $(SEMRAFT_REAL_DATA)
WEIGHTS ?= pretrained
CARRY ?= pretrained-gpu.pt

# Any Python with a CUDA build of torch and semraft's requirements.
GPU_PYTHON ?= $(or $(wildcard $(BIN)/python),$(PYTHON))

.PHONY: setup install demo weights weights-gpu test test-extended test-all test-slurm test-cluster test-processors test-windows soak scorecard benchmark gpu-check docs lint type fmt golden clean

# Install semraft with the development tools.
setup: $(VENV)/.ready $(VENV)/.compiled

# Install only semraft and its runtime dependencies, which is all that the demo needs.
install: $(VENV)/.compiled

# An environment that uv has created has no pip.
$(VENV)/.installed: pyproject.toml .python-version
	@$(PYTHON) -c 'import sys; sys.version_info >= (3, 14) or sys.exit("semraft needs Python 3.14 or later, but this is " + sys.version)'
	test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	@$(BIN)/python -c 'import sys; sys.exit(sys.version_info < (3, 14))' || { echo "$(VENV) has an older Python: delete it"; exit 1; }
	@$(BIN)/python -m pip --version > /dev/null 2>&1 || $(BIN)/python -m ensurepip --default-pip
	$(BIN)/python benchmarks/tools/constraints.py $(CONSTRAINTS)
	$(BIN)/python -m pip install --quiet --constraint $(CONSTRAINTS) --editable .
	@touch $@

# The training step compiles the Numba kernels once, so that parallel runs do not each compile them.
# pip writes no bytecode for an editable package, which costs each process a second under PYTHONDONTWRITEBYTECODE.
$(VENV)/.compiled: $(VENV)/.installed
	@echo "Compiling the CPU kernels"
	@$(BIN)/python -m compileall -q src
	@rm -rf $(VENV)/warm-up
	@$(BIN)/semraft train world-semantic-v1 --output $(VENV)/warm-up --device cpu --model.arch small \
		--loss.terms matching:1 semantic-v1:1 signed-distance:1,where=things census:1,where=things \
		--optim.steps 1 --optim.batch 1 --num-updates 1 --validation-updates 1 --data.validation-pairs 1 \
		--data.world.size 64 72 --data.crop 64 64 --data.world.photographs --data.workers 0 \
		> $(VENV)/warm-up.log 2>&1 || { cat $(VENV)/warm-up.log; exit 1; }
	@rm -rf $(VENV)/warm-up $(VENV)/warm-up.log
	@touch $@

$(VENV)/.ready: $(VENV)/.installed
	$(BIN)/python -m pip install --quiet --constraint $(CONSTRAINTS) --editable '.[dev]'
	@touch $@

# Predict a synthetic drive, and run a small study on synthetic files.
demo: install
	$(BIN)/semraft demo --out "$(DEMO)" --device $(DEVICE)

# Pre-train from scratch, which takes many hours. Repeat the command to resume (docs/weights.md).
weights: setup
	$(BIN)/python -m benchmarks.tools.pretrain --out $(WEIGHTS) --milestone-minutes 15

# Pre-train on a GPU for eight minutes, resuming from the file CARRY if it exists.
weights-gpu:
	PYTHONPATH=src $(GPU_PYTHON) -m benchmarks.tools.pretrain --chain gpu --out $(WEIGHTS) --minutes 8 --carry $(CARRY)

test: setup
	$(PYTEST) $(if $(TESTS),-m '$(TESTS)')

# The quick tests of all folders, and those that take longer or start processes or a browser.
test-extended: setup
	$(PYTEST) -m 'not slow'

test-all: setup
	$(BIN)/python -m pip install --quiet --constraint $(CONSTRAINTS) --editable '.[dev,ray]'
	SEMRAFT_THOROUGH_TESTS=1 $(PYTEST) -m 'slow or not slow' --hypothesis-profile default

# The scripts of docs/clusters.md on a real SLURM of two nodes, which are network namespaces. Needs root and
# `apt-get install slurm-wlm iproute2`. The outer namespaces have no route out, and end the daemons with the tests.
test-slurm: setup
	command -v slurmctld || { echo "SLURM is missing: apt-get install slurm-wlm"; exit 1; }
	OMP_NUM_THREADS=1 unshare --net --pid --fork --kill-child --mount-proc \
		$(BIN)/python -m pytest tests/slurm -m slow -s -o faulthandler_timeout=0

# torchrun and Ray across two hosts, which are network namespaces. Needs root, iproute2 and the extra `ray`.
# The outer namespaces have no route out, and end the hosts with the tests.
test-cluster: setup
	OMP_NUM_THREADS=1 unshare --net --pid --fork --kill-child --mount-proc \
		$(BIN)/python -m pytest tests/cluster -m slow

# Repeat the numerical tests with the instruction sets of other processors.
test-processors: setup
	$(BIN)/python -m tests.processors

# Run all quick tests with Windows' Python under Wine. WINE_FOLDER names the folder to install it into.
# Needs micromamba and `apt-get install wine wine64 gcc-mingw-w64-x86-64-win32`.
test-windows:
	tests/wine/setup.sh
	tests/wine/python.sh -m tests tests -rfEs

# Kill and stop runs and studies at random times, for hours. Repeat the command to resume (docs/train.md).
soak: setup
	$(BIN)/python -m benchmarks.tools.soak kills --count 100 --out $(SOAK)
	$(BIN)/python -m benchmarks.tools.soak stops --count 50 --out $(SOAK)
	$(BIN)/python -m benchmarks.tools.soak workers --count 10 --out $(SOAK)
	test "$$(id -u)" -ne 0 || $(BIN)/python -m benchmarks.tools.soak disks --count 10 --out $(SOAK)
	test "$$(id -u)" -ne 0 || $(BIN)/python -m benchmarks.tools.soak studies --count 30 --out $(SOAK)
	$(BIN)/python -m tests.mutations --count 20000
	$(BIN)/python -m benchmarks.timing.memory_growth

lint: $(VENV)/.ready
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

type: $(VENV)/.ready
	$(BIN)/mypy

fmt: setup
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

# Compare the flow on real frames with the stored scores. DATA is the folder of real data (benchmarks/README.md).
scorecard: setup
	$(BIN)/python -m benchmarks.results.scorecard --data "$(DATA)"

# Print the tables of benchmarks/timing/README.md. It needs DATA too.
benchmark: setup
	$(BIN)/python -m benchmarks.timing.performance --data "$(DATA)"

# Run the tests that need a GPU, and time a training step beside torchvision's (docs/train.md).
gpu-check: setup
	$(PYTEST) -m gpu tests/e2e/test_gpu.py tests/unit/ops/kernels/gpu
	$(BIN)/python -m benchmarks.timing.gpu_step

# Build the documentation into site/. A broken link is an error.
docs: setup
	$(BIN)/python -m pip install --quiet --constraint $(CONSTRAINTS) --editable '.[docs]'
	$(BIN)/zensical build --clean --strict

golden: setup
	$(BIN)/python -m pytest tests/golden --update-golden

clean:
	rm -rf $(VENV) .wine build dist $(DEMO) runs
