# Lastmile configuration. Paths are relative to this file. Unknown keys are rejected.
# See docs/reference/configuration.md for all keys. Keep secrets in separate files and refer to them by path.
version: 1

# The production profile rejects development material, and files that users other than root can modify.
profile: production

# Clients need an X.509-SVID that belongs to this trust domain and chains to its trust bundle.
trust_domain: "example.org"

# The SPIFFE agent supplies and renews the trust bundle and the broker's X.509-SVID.
workload_api:
  socket: "unix:///run/spiffe/spire-agent.sock"
  spiffe_id: "spiffe://example.org/ns/lastmile/sa/lastmile"

listen:
  workloads: "0.0.0.0:7443"
  # For operators, auditors and approvers. Use loopback or a separate management network.
  control: "127.0.0.1:7444"
  # Serves /metrics, /livez and /readyz over plain HTTP.
  metrics: "0.0.0.0:9464"

# Break-glass identities. They can call every Admin and Audit method regardless of the policy, so keep this list short.
administrators:
  - "spiffe://example.org/human/alice"

# Reloaded on change and on SIGHUP. If the file is invalid, the previous policy stays active.
policy: policy.yaml

# Stores the key catalog, freezes, login attempts and encryption counters.
state: "/var/lib/lastmile/state"

# Use a dedicated local disk with a file system that honours fsync.
audit:
  directory: "/var/lib/lastmile/audit"
  # The log's permanent name, and the first line of every checkpoint. It must be unique to this broker.
  origin: "example.org/lastmile/1"
  # Stores entries in about a fifth of the space. Hashes and proofs do not change.
  compression: zstd

tokens:
  - name: a
    module: "/opt/hsm/lib/libpkcs11.so"
    profile: "generic"
    # Select the token by label or serial number. Slot numbers are not stable.
    label: "payments"
    pin: { file: "/run/pins/token-a" }
    directory: "/run/hsm/a"
    environment:
      HSM_CONF: "/run/hsm/a/client.conf"
