"""A strict client for the server-sent events of GET /v1/events."""

import http.client
import json

from waiting import TIMEOUT_S


class EventStream:
    def __init__(self, s, query="", last_event_id=None, token=None):
        self.connection = http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)
        headers = {"Last-Event-ID": str(last_event_id)} if last_event_id is not None else {}
        self.connection.request("GET", f"/v1/events{query}",
                                headers={**headers, **({"X-Consul-Token": token} if token else {})})
        self.reply = self.connection.getresponse()
        self.id = None
        assert (self.reply.status, self.reply.getheader("Content-Type")) == (200, "text/event-stream"), \
            self.reply.read()

    def next(self):
        """(event, data), or (None, None) for a comment."""
        event, data = None, None
        while line := self.reply.readline().decode().rstrip("\n"):
            field, _, value = line.partition(":")
            assert field in ("event", "data", "id", "") and value[:1] in (" ", ""), line
            if field == "event":
                event = value[1:]
            elif field == "data":
                data = json.loads(value)
            elif field == "id":
                self.id = int(value)
        return event, data

    def until_live(self):
        """Reads up to the "live" event and returns the preceding events, summarised by brief()."""
        found = []
        while (event := self.next())[0] != "live":
            found.append(brief(event))
        return found

    def close(self):
        self.connection.close()


def brief(event):
    kind, data = event
    return kind if kind == "reset" else (kind, data["service"], data["id"], data["old"], data["new"])
