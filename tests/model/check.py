"""Checks the models of the lease protocol (docs/design/lease-protocol.md).

Each model must satisfy its invariant with all safeguards enabled, and must violate it when any one is removed.
"""
import argparse
import sys

from binding import BindingModel
from creation import CreationModel
from expiry import ExpiryModel
from explore import explore
from health import ConfirmationModel, OverlayModel
from timeout import TimeoutModel
from timing import TimingModel

MODELS = (ExpiryModel, TimingModel, CreationModel, TimeoutModel, BindingModel, ConfirmationModel, OverlayModel)


def print_counterexample(result):
    for step in result.counterexample:
        print(f"    {step}")


def check_invariant(model):
    result = explore(model())
    print(f"{'failed' if result.counterexample else 'ok'}: {model.INVARIANT} ({result.n_states} states)")
    print_counterexample(result)
    return not result.counterexample


def check_is_necessary(model, safeguard, is_verbose):
    result = explore(model(without=safeguard))
    name = f"without {safeguard} ({model.SAFEGUARDS[safeguard]})"
    if not result.counterexample:
        print(f"failed: {name}: expected a violation, found none")
        return False
    print(f"ok: {name}: violation after {len(result.counterexample)} steps")
    if is_verbose:
        print_counterexample(result)
    return True


def main():
    model_of = {safeguard: model for model in MODELS for safeguard in model.SAFEGUARDS}
    parser = argparse.ArgumentParser(prog="tests/model/run", description=__doc__)
    parser.add_argument("--without", choices=model_of, help="remove one safeguard and print a shortest counterexample")
    without = parser.parse_args().without
    if without:
        results = [check_is_necessary(model_of[without], without, is_verbose=True)]
    else:
        results = [check_invariant(model) for model in MODELS]
        results += [check_is_necessary(model, safeguard, is_verbose=False) for safeguard, model in model_of.items()]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
