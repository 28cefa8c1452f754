"""Calls Sign with stock grpcio. See programs.ts for the arguments and the lines."""

import functools
import os
import pathlib
import sys

import grpc

addresses, name, *files, service_config = sys.argv[1:]
bundle, certificate, key = (pathlib.Path(file).read_bytes() for file in files)
options = [("grpc.ssl_target_name_override", name), ("grpc.service_config", service_config)]


def report(number, call):
    error = call.exception()
    outcome = f"0 {call.result().hex()}" if error is None else f"{error.code().value[0]} {error.details()!r}"
    # One write, because callbacks run on several threads.
    os.write(1, f"{number} {outcome}\n".encode())


with grpc.secure_channel(f"ipv4:{addresses}", grpc.ssl_channel_credentials(bundle, key, certificate), options) as channel:
    sign = channel.unary_unary("/lastmile.v1.KeyUse/Sign")
    for line in sys.stdin:
        number, request = line.split()
        sign.future(bytes.fromhex(request)).add_done_callback(functools.partial(report, number))
