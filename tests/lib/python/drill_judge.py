"""The judges of the drill. Each takes a Record and returns Findings. None reads a server's state or log.

Twice a second, a client sends a request to every service port of every host, and resolves every name at every
server, and with the getaddrinfo of glibc and musl through a local resolver. From these results and a webhook's
messages, the judges report:

- a name without a working address although a backend works;
- a dead address, or that of a stranger, which stays for longer than the guides allow;
- an outage that does not page, and an alert that a deployment, a reboot or a restart causes.

No judge checks the warnings. Some faults deliberately raise no alert: a drained instance whose client is cut off has
been taken out by the operator, an authorized write is no failure, and an outage as short as a reboot should not
alert."""

from collections import defaultdict, namedtuple
from dataclasses import dataclass, field
from itertools import groupby

SAMPLE_S = 0.5
MARGIN_S = 1.5  # added to every documented time, for the sampling and a busy machine
RETURN_S = 3    # A backend that starts, recovers or is promoted is served within this time.
GROUP_WAIT_S = 10  # of the notifier. It is below the default, so that the outages of a schedule outlast it.
HANDOVER_S = 5  # Another server may have to take over the notifier.
PAGE_S = 43     # A name without a working instance has raised its alert after this time.
PAGED_S = PAGE_S + GROUP_WAIT_S + MARGIN_S  # The notifier has received the message.

# working: {name: addresses that accepted a request}. answers: {name: {server: addresses}}, for the servers that
# responded with something other than a failure.
Sample = namedtuple("Sample", "at working answers")
# Allows DNS to have a dead address for a name or, if `address` is None, to have no working one.
Allowance = namedtuple("Allowance", "name address begin end")
# One event of a message that the notifier has received, with the members of the webhook.
Alert = namedtuple("Alert", "at event severity service id reason")
# One call of getaddrinfo. Its addresses are in the Sample, as the answer of a server with the name of the C library.
Lookup = namedtuple("Lookup", "at name seconds has_failed library")
Finding = namedtuple("Finding", "kind name begin seconds is_violation text")

OUTAGE, DEAD_ADDRESS = "without a working address", "with a dead address"
STRANGER, MISSING_PAGE = "with a stranger's address", "of outage without a page"
MISSED_ALERT, FALSE_ALERT = "of outage without one alert and one recovery", "of false alerts"
FAILED_LOOKUP = "of failed lookups"


@dataclass
class Record:
    samples: list = field(default_factory=list)
    allowances: list = field(default_factory=list)
    events: list = field(default_factory=list)  # (time, what the schedule did)
    alerts: list = field(default_factory=list)
    lookups: list = field(default_factory=list)
    uneventful: list = field(default_factory=list)  # (begin, end) of the steps in which nothing fails
    downtimes: list = field(default_factory=list)  # (begin, end) of each stop of a standalone server
    strangers: dict = field(default_factory=lambda: defaultdict(list))  # address: [(begin, end)]
    check_tags: tuple = ()  # The names of the tags that follow a check. A registered tag has no alert.

    def allows(self, name, address, at):
        return any(a.begin - MARGIN_S <= at <= a.end + MARGIN_S
                   for a in self.allowances if (a.name, a.address) == (name, address))

    def periods(self, applies):
        """Returns the times of each run of consecutive samples to which the predicate applies."""
        return [[sample.at for sample in run] for is_true, run in groupby(self.samples, applies) if is_true]


def is_within(periods, at):
    return any(begin <= at <= end for begin, end in periods)


def findings(record, kind, name, address, applies):
    for times in record.periods(applies):
        seconds = len(times) * SAMPLE_S
        excess_s = SAMPLE_S * sum(not record.allows(name, address, at) for at in times)
        what = {OUTAGE: "had no working address", DEAD_ADDRESS: f"had the dead address {address}",
                STRANGER: f"had the address of a stranger, {address},"}[kind]
        yield Finding(kind, name, times[0], seconds, excess_s > 0,
                      f"{name} {what} for {seconds} s, of which {excess_s} s were not allowed")


def is_unusable(record, sample, name):
    """A client may ask any server that responds, so one useless answer is enough. The downtime of the only server
    excuses silence, but not a useless answer."""
    answers = sample.answers[name].values()
    if not answers:
        return not is_within(record.downtimes, sample.at)
    return any(addresses.isdisjoint(sample.working[name]) for addresses in answers)


def judge_outages(record):
    """Finds the periods in which a backend had been working for RETURN_S, but DNS had no working address."""
    for name in record.samples[0].working:
        due = set()
        for address in set().union(*(sample.working[name] for sample in record.samples)):
            for times in record.periods(lambda sample: address in sample.working[name]):
                due.update(at for at in times if at > times[0] + RETURN_S + MARGIN_S)
        yield from findings(record, OUTAGE, name, None,
                            lambda sample: sample.at in due and is_unusable(record, sample, name))


def dead_addresses(sample, name):
    return set().union(*sample.answers[name].values()) - sample.working[name]


def judge_dead_addresses(record):
    """Finds the periods in which some server returned an address that did not accept requests."""
    def kind_in(sample):
        if address not in dead_addresses(sample, name):
            return None
        return STRANGER if is_within(record.strangers[address], sample.at) else DEAD_ADDRESS

    for name in record.samples[0].working:
        for address in sorted(set().union(*(dead_addresses(sample, name) for sample in record.samples))):
            for kind in (DEAD_ADDRESS, STRANGER):
                yield from findings(record, kind, name, address, lambda sample: kind_in(sample) == kind)


def is_empty(sample, name):
    return bool(sample.answers[name]) and not any(sample.answers[name].values()) and not sample.working[name]


def is_paging(record, name, at):
    """Returns whether the latest message about the name is critical. That of a service covers its tags."""
    tag, _, service = name.rpartition(".")
    latest = {alert.id: alert.severity for alert in record.alerts if alert.service == service and alert.at <= at}
    return "critical" in (latest.get(None), latest.get(f"tag {tag}"))


def judge_pages(record):
    """Finds the periods in which nothing had worked for PAGED_S without a page, whatever DNS returned meanwhile."""
    for name in (name for name in record.samples[0].working if "." not in name or name in record.check_tags):
        for times in record.periods(lambda sample: not sample.working[name]):
            unpaged = [at for at in times if at > times[0] + PAGED_S and not is_paging(record, name, at)]
            if unpaged:
                yield Finding(MISSING_PAGE, name, unpaged[0], len(unpaged) * SAMPLE_S, True,
                              f"{name} had no page after {unpaged[0] - times[0]:.0f} s without a working instance")


def judge_alerts(record):
    """Finds outages that did not send exactly one critical message and one recovery, and alerts without a cause."""
    def is_uneventful(at):
        return is_within(record.uneventful, at)

    delay_s = GROUP_WAIT_S + HANDOVER_S + MARGIN_S
    for name in (name for name in record.samples[0].working if "." not in name):
        for times in record.periods(lambda sample: is_empty(sample, name)):
            seconds = len(times) * SAMPLE_S
            if seconds <= delay_s or is_uneventful(times[0]):
                continue
            began = times[0] - SAMPLE_S  # The message may precede the first sample.
            own = [a for a in record.alerts if (a.service, a.id) == (name, None) and a.at >= began]
            sent = ["service_down"] if is_paging(record, name, began) else []  # It paged while it had last resorts.
            sent += [a.event for a in own if a.at <= times[-1] + RETURN_S + delay_s]
            if sent != ["service_down", "service_up"]:
                yield Finding(MISSED_ALERT, name, times[0], seconds, True,
                              f"{name} was down for {seconds} s, and the notifier received {sent}")

    latest = {(alert.service, alert.id): alert for alert in record.alerts}
    looping = {alert.service for alert in record.alerts if "times in a row" in alert.reason}
    for alert in (alert for alert in record.alerts if alert.severity != "info"):
        # A crash loop and some alerts of the servers outlast their cause by five minutes.
        remains = latest[alert.service, alert.id] is alert and alert.service not in {None, *looping}
        if remains or is_uneventful(alert.at):
            what = "never ended" if remains else "was sent although nothing had failed"
            yield Finding(FALSE_ALERT, alert.service or "web", alert.at, 0, True,
                          f"the alert {alert.event} of {alert.service} {alert.id} {what}: {alert.reason}")


def judge_lookups(record):
    """Finds the calls of getaddrinfo that no name server answered. The only excuse is that there was none."""
    for lookup in record.lookups:
        if lookup.has_failed and not is_within(record.downtimes, lookup.at):
            yield Finding(FAILED_LOOKUP, lookup.name, lookup.at, lookup.seconds, True,
                          f"the getaddrinfo of {lookup.library} failed for {lookup.name} after {lookup.seconds:.1f} s")


JUDGES = (judge_outages, judge_dead_addresses, judge_pages, judge_alerts, judge_lookups)


def judge(record):
    return sorted((finding for each in JUDGES for finding in each(record)), key=lambda finding: finding.begin)


def describe(sample, name):
    def listed(addresses):
        return " ".join(sorted(addresses)) or "none"
    answers = {server: listed(addresses) for server, addresses in sample.answers[name].items()}
    if len(set(answers.values())) == 1:
        answers = {"DNS": answers.popitem()[1]}
    text = "; ".join(f"{source}: {addresses}" for source, addresses in answers.items())
    return f"    {name} works at {listed(sample.working[name])}; {text or 'no server responds'}"


def timeline(record, names, begin, end):
    """Returns lines with the events and each change of the names, in seconds from `begin`."""
    lines = [(at, text) for at, text in record.events if begin <= at < end]
    lines += [(a.at, f"    the notifier receives {a.event} of {a.service} {a.id or ''}") for a in record.alerts
              if begin <= a.at < end and a.severity != "warning" and a.service in {n.split(".")[-1] for n in names}]
    samples = [sample for sample in record.samples if begin <= sample.at < end]
    for name in names:
        lines += [(next(run).at, text) for text, run in groupby(samples, lambda sample: describe(sample, name))]
    return [f"{at - begin:6.1f}  {text}" for at, text in sorted(lines)]
