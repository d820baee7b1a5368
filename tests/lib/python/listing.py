"""Reads instances and their health from the reply to LIST."""


def pairs(reply):
    """A RESP2 map (a flat list) as a dict."""
    return dict(zip(reply[::2], reply[1::2])) if isinstance(reply, list) else reply


def listed(client, *service):
    """Returns the rows of LIST as dicts, without the nulls of instances that were removed during the reply."""
    return [pairs(row) for row in client.call("LIST", *service) if row is not None]


def instance(server, service, id):
    """What LIST says about one instance, as a dict; `checks` is a list of dicts. None if it is not registered."""
    for entry in listed(server, service):
        if entry["id"] == id:
            entry["checks"] = [pairs(c) for c in entry["checks"]]
            return entry
    return None


def state(server, service, id):
    found = instance(server, service, id)
    return found["state"] if found else None


def check(server, service, id, index=0):
    """(status, output) of one check."""
    found = instance(server, service, id)["checks"][index]
    return found["status"], found["output"]


def transition(frame):
    """The part of a WATCH frame that depends neither on the node nor on the time."""
    change = pairs(frame[2])
    return [*frame[:2], *(change[name] for name in ("kind", "service", "id", "old", "new"))]


def ids(server, service):
    return {pairs(item)["id"] for item in server.call("LIST", service)}


def alerts(server, service):
    """Returns the kinds of the service's alert events, oldest first."""
    return [pairs(event)["event"] for event in server.call("EVENTS", service)]
