"""A mock of the ClearML API and file server on loopback. It also serves requests as an HTTP proxy."""

import base64
import json
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import jwt

LOGIN = f"Basic {base64.b64encode(b'key:secret').decode()}"
STATUS_AFTER = {"started": "in_progress", "stopped": "stopped", "failed": "failed", "completed": "completed"}


class Server(ThreadingHTTPServer):
    """Stores tasks, models, events and uploaded files, and records the hosts that clients ask for."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.tables = {"projects": {}, "tasks": {}, "models": {}}
        self.events, self.statuses, self.uploads, self.hosts = [], [], [], set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def answer(self, service, action, request):
        """Return the data of the response to an API call, or None to reject the call."""
        if service == "auth":
            claims = {"exp": time.time() + 86400, "api_version": "2.23"}
            return {"token": jwt.encode(claims, jwt.Key.load("k" * 32, "HS256"))}
        if action == "get_task_events":
            events = [event for event in self.events if event["type"] == request["event_type"]]
            return {"events": events, "returned": len(events), "total": len(events)}
        if service not in self.tables:
            return {}
        table, kind = self.tables[service], service[:-1]
        if action == "create":
            identifier = f"{kind}{len(table)}"
            defaults = {"status": "created", "execution": {}, "output": {}, "script": {}, "system_tags": []}
            table[identifier] = {**defaults, "id": identifier, **request}
            return {"id": identifier}
        if action == "get_all":
            return {service: [row for row in table.values() if is_selected(row, request)]}
        row = table[request[kind] if kind in request else request["id"]]
        if action == "get_by_id":
            return {kind: row}
        if action in STATUS_AFTER:
            row.update(status=STATUS_AFTER[action], status_message=request.get("status_message"))
            self.statuses.append(row["status"])
        elif action == "add_or_update_artifacts":
            if row["status"] != "in_progress":
                return None
            row.setdefault("artifacts", {}).update({entry["key"]: entry for entry in request["artifacts"]})
        elif action == "add_or_update_model":
            outputs = row.setdefault("models", {"output": []})["output"]
            outputs[:] = [entry for entry in outputs if entry["name"] != request["name"]]
            outputs.append({"name": request["name"], "model": request["model"]})
        elif action == "edit_configuration":
            row.setdefault("configuration", {}).update({e["name"]: e for e in request["configuration"]})
        elif action in ("edit", "update"):
            row.update({name: value for name, value in request.items() if name not in (kind, "force")})
        return {"updated": 1}


def is_selected(row, request):
    identifiers = request.get("id") or [row["id"]]
    return row["id"] in identifiers and re.search(request.get("name") or "", row["name"])


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.hosts.add(self.headers["Host"])
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        service, _, action = urlsplit(self.path).path.rpartition("/")[2].partition(".")
        if self.headers.get("Content-Type", "").startswith("multipart/"):
            self.server.uploads.append(body)
            data = {}
        elif action == "login" and self.headers["Authorization"] != LOGIN:
            data = None
        elif action == "add_batch":
            events = [json.loads(line) for line in body.splitlines()]
            self.server.events += events
            data = {"added": len(events), "errors": 0}
        else:
            data = self.server.answer(service, action, json.loads(body or "{}"))
        code = 400 if data is None else 200
        meta = {"result_code": code, "result_subcode": 0, "result_msg": "OK" if code == 200 else "rejected"}
        meta |= {"id": "0", "trx": "0", "error_stack": "", "endpoint": {"name": f"{service}.{action}"}}
        reply = json.dumps({"meta": meta, "data": data or {}}).encode()
        self.send_response(code)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    do_POST = do_PUT = do_GET

    def do_CONNECT(self):
        self.server.hosts.add(self.path)
        self.send_error(502)

    def log_message(self, *arguments):
        pass
