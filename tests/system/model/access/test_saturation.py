"""No client can exhaust a resource that other clients need.

The table "Shared resources" in docs/design/access.md lists the resources. The files saturate_*.py have a saturator for
each row; see saturation.py."""

import importlib
import pathlib

import pytest

from access_fixture import token_file
from saturation import NOTIFIER, SATURATORS, TOKENS, run_bystander
from source_tree import source_path
from upstream import Upstream, found

for path in sorted(pathlib.Path(__file__).parent.glob("saturate_*.py")):
    pytest.register_assert_rewrite(path.stem)
    importlib.import_module(path.stem)


def documented_resources():
    """Returns the first cell of each row in the section's tables."""
    text = pathlib.Path(source_path("docs/design/access.md")).read_text(encoding="utf-8")
    section = text.split("\n## Shared resources\n")[1].split("\n## ")[0]
    cells = [line.split("|")[1].strip() for line in section.splitlines() if line.startswith("| ")]
    return [cell for cell in cells if cell != "Resource"]


def test_every_resource_has_a_saturator():
    covered = {resource for saturator in SATURATORS for resource in saturator.resources}
    assert covered == set(documented_resources())


@pytest.mark.costly
@pytest.mark.extended
@pytest.mark.descriptors(4096)
@pytest.mark.parametrize("saturator", SATURATORS, ids=lambda saturator: saturator.fill.__name__)
def test_bystander_is_unaffected(saturator, server, request, tmp_path):
    with Upstream(saturator.upstream or found) as upstream:
        options = {"access.tokens": token_file(tmp_path, **TOKENS), "forward.upstreams": upstream.address,
                   "forward.timeout": "20s", **saturator.options}
        config = NOTIFIER + saturator.config
        if saturator.in_cluster:
            c = request.getfixturevalue("cluster")(nodes=0)
            s = c.add("n0", options=options, config=config)
            s.wait_log("event=leader node=n0")  # Only this node has the notifier.
            s.etcd = c.etcd
            s.add_node = lambda name: c.add(name, options=options)
        else:
            s = server(options=options, config=config, through=saturator.through)
        with saturator.fill(s):
            run_bystander(s)
