"""Reads and applies the advice of `rollcall doctor` for containers."""

import textwrap
from pathlib import Path

from source_tree import source_path

CONFIG = "/etc/rollcall/rollcalld.conf"


def container_findings(findings):
    return [f for f in findings if f["check"] == "containers"]


def apply_fix(findings, server, resolv_conf):
    """Edits the files and restarts the server as the findings say. The caller is in the server's namespace."""
    listen, resolv = container_findings(findings)
    assert (listen["file"], listen["command"]) == (server.path("rollcalld.conf"), "systemctl restart rollcalld")
    assert resolv["file"] == "/etc/resolv.conf" and "command" not in resolv
    Path(listen["file"]).write_text(listen["lines"])
    server.restart()
    resolv_conf.write_text(resolv["lines"])


def assert_documented(output, server, gateway):
    """Checks that the advice in the doctor's text output is that of the guide, apart from the bridge's address."""
    lines, is_wanted = [], False
    for line in output.replace(server.path("rollcalld.conf"), CONFIG).replace(gateway, "172.17.0.1").splitlines():
        if not line.startswith(" "):
            is_wanted = line.split()[1] == "containers"
            line = ""
        if is_wanted:
            lines.append(line)
    advice = textwrap.indent(textwrap.dedent("\n".join(lines)), "    ")
    guide = Path(source_path("docs/configuring-hosts.md")).read_text(encoding="utf-8")
    assert f"they are:\n{advice}\n\n" in guide and gateway in guide, advice
