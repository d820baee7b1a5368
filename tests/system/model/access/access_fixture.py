"""A token file with one token of each kind, and clients that use it."""

from resp_client import RespClient

RIGHTS = {"other": "write=other", "reader": "read=payroll", "writer": "write=payroll", "admin": "admin"}


def secret(name):
    """The token of `name`. "wrong" differs from the admin's in its last byte, and "none" has no token."""
    return {"none": None, "wrong": "admin-secreT"}.get(name, f"{name}-secret")


def private_file(path, text):
    path.write_text(text)
    path.chmod(0o600)
    return path


def token_file(directory, **changes):
    """Writes RIGHTS with `changes`, in which None revokes a token."""
    rights = {**RIGHTS, **changes}
    return private_file(directory / "tokens", "".join(f"{n} {secret(n)} {r}\n" for n, r in rights.items() if r))


def connect(s, name, unix=False):
    c = RespClient(s.unix_path if unix else (s.registry_host, s.registry_port))
    if name != "none":
        assert (c.call("AUTH", secret(name)) == "OK") == (name != "wrong")
    return c


def run(s, name, line, unix=False):
    with connect(s, name, unix) as c:
        return c.line(line)
