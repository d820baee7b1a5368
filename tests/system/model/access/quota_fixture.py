"""Writers that run into a quota, and what the server reports about them."""

from access_fixture import connect
from resp_client import Error

MIB = 1024 * 1024
# The options of an instance of about 120 KB.
LARGE = [word for k in range(15) for word in ("META", f"k{k}", "v" * 4000, "TAG", f"{k} " + "t" * 4000)]


def dotted_tags(i):
    """The options for 256 tags of 16 labels that no other instance has."""
    return [word for k in range(256) for word in ("TAG", "a." * 15 + f"t{i}-{k}")]


def until_refused(request, limit):
    """Calls request(i) until it returns an error. Returns the number of successes and the error's text."""
    for i in range(limit):
        reply = request(i)
        if isinstance(reply, Error):
            return i, str(reply)
    raise AssertionError(f"{limit} requests were accepted")


def usage(s, token):
    """Returns the numbers in the token's line of INFO, or {} if it has none."""
    with connect(s, "admin") as c:
        lines = c.call("INFO", "tokens").splitlines()
    for line in lines:
        _, found, numbers = line.partition(f":name={token},")
        if found:
            return {name: int(value) for name, value in (pair.split("=") for pair in numbers.split(","))}
    return {}
