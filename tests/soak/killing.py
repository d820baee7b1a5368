"""The crash tests of the soak run: plain kills, kills with disk faults, and power failures."""

import errno
import random
import time

import report
from store_kills import Kills, faulty_server, inject

SHARE = 5          # The parts "faults" and "power" perform --kills divided by this number.
VIOLATIONS_MAX = 20
NOTE_EVERY = 10    # rounds between summaries in the log


def inject_sync_faults(disk, rng):
    """Delays syncs and occasionally makes one or several of them fail."""
    luck = rng.random()
    if luck < 0.06:
        error, share = rng.choice((errno.EIO, errno.ENOSPC)), rng.choice((0.1, 0.5, 1.0))
        disk.fail("sync", error, share, delay_s=rng.uniform(0, 0.01))
    elif luck < 0.3:
        disk.slow("sync", rng.uniform(0, 0.01))


WHAT = {
    "kills": "kill -9 at a random moment during writes on 16 connections, 4 of which pipeline 32 requests. In one "
             "round out of ten, the server is also killed during startup",
    "faults": "the server is killed under write load while disk writes, syncs and truncations fail intermittently "
             "(EIO, ENOSPC, short writes)",
    "power": "power failures are simulated by discarding unsynced sectors at random. Some syncs also fail and "
             "permanently lose their data",
}


def make(name, args, rng):
    if name == "kills":
        return Kills(rng, args.rate)
    server, disk = faulty_server(args.seed, keeps_synced=name == "power")
    return Kills(rng, args.rate, disk=disk, server=server, inject=inject if name == "faults" else inject_sync_faults)


def log_violations(name, kills, logged, log):
    """Logs the violations after the first `logged`, and returns the total number."""
    for violation in kills.ledger.violations[logged:]:
        log.write(f"{name}: after {kills.kills} kills: {violation}")
    return len(kills.ledger.violations)


def run(name, args, log):
    wanted = args.kills if name == "kills" else max(1, args.kills // SHARE)
    kills, begin, rounds, logged = make(name, args, random.Random(args.seed)), time.monotonic(), 0, 0
    try:
        while kills.kills < wanted and len(kills.ledger.violations) < VIOLATIONS_MAX:
            kills.round()
            rounds += 1
            logged = log_violations(name, kills, logged, log)
            left_s = (time.monotonic() - begin) / kills.kills * (wanted - kills.kills)
            log.step(f"{name}: {kills.kills} of {wanted}, {len(kills.ledger.violations)} violations", left_s)
            if rounds % NOTE_EVERY == 0:
                log.write(f"{name}: {kills.summary()}")
        kills.final_check()
        log.write(f"{name}: {kills.summary()}")
    finally:
        log_violations(name, kills, logged, log)
        if args.keep and kills.ledger.violations:
            log.say(f"{name}: kept {kills.server.directory}")
            kills.server.clean = lambda: None
        kills.close()
    return text(name, kills, args)


def text(name, kills, args):
    seen = kills.summary()
    violations = kills.ledger.violations
    goals = report.Goals()
    goals.at_most("lost acknowledged writes, stale or torn instances, and reused revisions",
                  len(violations), 0, "{:.0f}")
    goals.at_least("write replies per second", seen["write replies per second"], 2000, "{:,.0f}")
    rows = [(what, value or "none" if isinstance(value, dict) else f"{value:,}") for what, value in seen.items()]
    if kills.disk is not None:
        rows.append(("injected disk faults", f"{kills.disk.all_faults():,}"))
    what = WHAT[name][0].upper() + WHAT[name][1:]
    parts = [f"{what}. Seed {args.seed}.", report.table(("metric", "measured"), rows), goals.text()]
    if violations:
        parts.append("\n".join(f"- {c}" for c in violations[:VIOLATIONS_MAX]))
    return "\n\n".join(parts), not violations and not kills.errors
