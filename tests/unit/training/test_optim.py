"""The schedule is torch's OneCycleLR, as a pure function of the step."""

import copy

import pytest
import torch
from torch import nn

from semraft.config import OptimConfig
from semraft.training.optim import average_decay, make_optimizer, move_average


@pytest.mark.parametrize("steps", [60, 937])
def test_learning_rate_is_one_cycle(steps: int) -> None:
    config = OptimConfig(steps=steps, learning_rate=4e-4, warm_up_frac=0.05)
    optimizer = torch.optim.AdamW(nn.Linear(2, 3).parameters(), lr=1.0)
    schedule = torch.optim.lr_scheduler.OneCycleLR(
        optimizer,
        config.learning_rate,
        total_steps=steps + 100,  # A number: the constant would agree with itself.
        pct_start=0.05,
        anneal_strategy="linear",
        cycle_momentum=False,
    )
    for step in range(steps):
        assert config.rate_at(step) == pytest.approx(optimizer.param_groups[0]["lr"], rel=1e-9)
        optimizer.step()
        schedule.step()


def test_an_extension_has_a_cycle_of_its_own() -> None:
    planned = OptimConfig(steps=300, learning_rate=4e-4)
    twice = planned.extended(200).extended(100, peak=1e-4)
    rates = [twice.rate_at(step) for step in range(600)]
    alone = (planned, OptimConfig(steps=200, learning_rate=4e-4), OptimConfig(steps=100, learning_rate=1e-4))
    assert rates == [config.rate_at(step) for config in alone for step in range(config.steps)]
    assert [step for step in range(601) if twice.ends_cycle(step)] == [300, 500, 600]


@pytest.mark.parametrize("restarts", [((0, 1e-4),), ((60, 1e-4),), ((30, 1e-4), (20, 1e-4)), ((30, 0.0),)])
def test_restarts_that_no_plan_can_have(restarts: tuple[tuple[int, float], ...]) -> None:
    with pytest.raises(ValueError, match=r"optim.restarts.*increasing.* 60"):
        OptimConfig(steps=60, restarts=restarts)


def test_frozen_weights_are_not_decayed() -> None:
    model = nn.Linear(3, 2)
    model.bias.requires_grad_(False)
    optimizer = make_optimizer(model, OptimConfig(weight_decay=0.5))
    (group,) = optimizer.param_groups
    assert [parameter.shape for parameter in group["params"]] == [(2, 3)]
    assert group["lr"] == pytest.approx(OptimConfig().learning_rate / 25)
    assert group["weight_decay"] == 0.5


def test_the_average_of_a_few_steps_is_of_these_steps() -> None:
    torch.manual_seed(0)
    config = OptimConfig(ema=0.999)
    model, average = (nn.Sequential(nn.Conv2d(2, 3, 1), nn.BatchNorm2d(3)) for _ in range(2))
    start = {name: value.clone() for name, value in average.state_dict().items()}
    expected = {name: value.double() for name, value in start.items() if value.is_floating_point()}
    of_start = 1.0
    for step in range(1, 61):
        decay = average_decay(step, config, given=False)
        assert decay == min(0.999, (1 + step) / (10 + step))
        of_start *= decay
        with torch.no_grad():
            for value in model.state_dict().values():
                value.copy_(torch.randn(value.shape) if value.is_floating_point() else value + 1)
        for name, value in model.state_dict().items():
            if name in expected:
                expected[name] = decay * expected[name] + (1 - decay) * value.double()
        move_average(average, model, torch.tensor(decay, dtype=torch.float64))
    assert of_start < 1e-9
    assert average_decay(10**6, config, given=False) == average_decay(1, config, given=True) == 0.999
    found = average.state_dict()
    for name, value in expected.items():
        torch.testing.assert_close(found[name].double(), value, rtol=1e-5, atol=1e-6)
    assert int(found["1.num_batches_tracked"]) == 60
    assert all(parameter.grad_fn is None for parameter in average.parameters())


def test_a_run_continues_from_the_state_of_torchs_optimizer() -> None:
    models = [nn.Linear(2, 3) for _ in range(2)]
    config = OptimConfig(learning_rate=0.1)
    plain = torch.optim.AdamW(models[0].parameters(), 0.01, eps=1e-3, weight_decay=config.weight_decay)
    models[0](torch.ones(2)).square().sum().backward()
    plain.step()
    models[1].load_state_dict(models[0].state_dict())
    optimizer = make_optimizer(models[1], config)
    optimizer.load_state_dict(plain.state_dict())
    for model, of_model in zip(models, (plain, optimizer), strict=True):
        of_model.zero_grad()
        model(torch.arange(2.0)).square().sum().backward()
        of_model.step()
    torch.testing.assert_close(models[1].state_dict(), models[0].state_dict())


@pytest.mark.parametrize("dtype", [torch.float64, torch.complex128])
def test_the_update_is_torchs_with_gradients_and_moments_of_any_layout(dtype, generator) -> None:
    model = nn.Linear(5, 3, bias=False, dtype=dtype)
    expected = nn.Parameter(model.weight.detach().clone())
    config = OptimConfig(steps=3, learning_rate=0.1)
    optimizer = make_optimizer(model, config)
    plain = torch.optim.AdamW(
        [expected], config.rate_at(0), eps=config.epsilon, weight_decay=config.weight_decay
    )
    for _ in range(config.steps):
        expected.grad = torch.randn(5, 3, generator=generator, dtype=dtype).T
        model.weight.grad = expected.grad.clone()
        optimizer.step()
        plain.step()
        moments = optimizer.state[model.weight]
        moments["exp_avg"] = moments["exp_avg"].T.contiguous().T
    torch.testing.assert_close(model.weight, expected, rtol=0, atol=1e-12)


@pytest.mark.parametrize("kind", ["fused", "unfused", "muon"])
def test_a_skipped_step_changes_no_weight_and_no_moment(kind):
    model = nn.ModuleDict({"decoder": nn.Linear(2, 3), "other": nn.Linear(2, 3)})
    if kind == "unfused":
        model.other.weight = nn.Parameter(torch.ones(2, 3).T)
    optimizer = make_optimizer(model, OptimConfig(head_optimizer="muon" if kind == "muon" else "adamw"))
    states = []
    for gradient in (1.0, torch.nan, 1.0):
        for parameter in model.parameters():
            parameter.grad = torch.full_like(parameter, gradient)
        optimizer.step(torch.tensor(gradient).isnan())
        moments = [value for state in optimizer.state.values() for value in state.values()]
        states.append(torch.cat([value.detach().flatten() for value in (*model.parameters(), *moments)]))
    assert torch.equal(states[1], states[0])
    assert (states[2] != states[1]).all()


def test_a_layer_with_two_names_moves_once() -> None:
    average, model = (nn.Sequential(*[nn.BatchNorm1d(1)] * 2) for _ in range(2))
    nn.init.ones_(model[0].bias)
    model[0].running_mean.fill_(1)
    move_average(average, model, torch.tensor(0.9))
    assert (average[0].bias.item(), average[0].running_mean.item()) == pytest.approx((0.1, 0.1))


def test_torchs_optimizer_continues_from_the_saved_state():
    ours, theirs = (torch.nn.Parameter(torch.tensor([1.0, -2.0, 3.0])) for _ in range(2))
    optimizer = make_optimizer(
        torch.nn.ParameterList([ours]), OptimConfig(learning_rate=1.0, weight_decay=0.5)
    )
    ours.grad = torch.tensor([0.5, 0.1, -0.2])
    optimizer.step()
    theirs.data.copy_(ours)
    loaded = torch.optim.AdamW([theirs])
    loaded.load_state_dict(copy.deepcopy(optimizer.state_dict()))
    ours.grad = theirs.grad = torch.tensor([-0.3, 0.4, 0.1])
    optimizer.step()
    loaded.step()
    torch.testing.assert_close(theirs, ours)
