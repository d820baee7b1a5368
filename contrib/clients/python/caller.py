#!/usr/bin/python3
"""Calls user_service five times a second, and prints each response and each new list of instances."""

import random
import threading
import time

import grpc
from google.protobuf.wrappers_pb2 import StringValue

import rollcall


class Balancer:
    """Has a channel to each instance, and picks one by weight. gRPC for Python cannot take a list from its program."""

    def __init__(self) -> None:
        self.targets: dict[str, tuple[grpc.Channel, int]] = {}

    def update(self, instances: list[rollcall.Instance]) -> None:
        targets = {}
        for address, port, _id, weight in instances:
            target = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
            if target in self.targets:
                channel = self.targets[target][0]
            else:
                channel = grpc.insecure_channel(target, options=[("grpc.enable_http_proxy", 0)])
            targets[target] = channel, weight
        if targets.keys() != self.targets.keys():
            say(" ".join(["instances:", *sorted(targets)]))
        self.targets = targets  # A channel that has left closes when its last call ends.

    def pick(self) -> grpc.Channel:
        targets = list(self.targets.values())
        if not targets:
            raise LookupError("no instance is available")
        return random.choices([channel for channel, _ in targets], [weight for _, weight in targets])[0]


def say(line: str) -> None:
    print(line + "\n", end="", flush=True)  # One write, because two threads print.


def main() -> None:
    balancer = Balancer()
    threading.Thread(target=rollcall.follow, args=("user_service", balancer.update), daemon=True).start()
    while True:
        time.sleep(0.2)
        try:
            get_name = balancer.pick().unary_unary("/example.UserService/GetName", StringValue.SerializeToString,
                                                   StringValue.FromString)
            say(get_name(StringValue(value="42"), timeout=2).value)
        except (grpc.RpcError, LookupError) as error:
            say(f"failed: {error.details() if isinstance(error, grpc.RpcError) else error}")


if __name__ == "__main__":
    main()
