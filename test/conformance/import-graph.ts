// Longer than most: a new arrow is judged against the whole table.

import { posix } from 'node:path';
import type { Arrow } from './source-files.ts';

/**
 * Who may import whom. The rules are a list of what is allowed: a module without a rule may import nothing, and
 * a new folder fails until somebody has decided where it stands.
 *
 * Type-only imports count: a type is a promise too. Child processes are started by `new URL('./x.ts', import.meta.url)`,
 * which is no import: that a process cannot reach into another is what the arrows are about.
 */

interface Rule {
  /** Paths and path prefixes (ending in `/`) of the repository. */
  readonly local: readonly string[];
  readonly packages: readonly string[];
  /** `any`, or the built-in modules that are allowed. */
  readonly builtins: 'any' | readonly string[];
}

/** What every room of the broker may know: the contract, and how the broker speaks to its operators. */
const CONTRACT = ['broker/proto/', 'broker/telemetry/', 'broker/advice/'] as const;
/** Algorithms and what follows from their names: a table that everybody derives from, and that knows nobody. */
const ALGORITHMS = 'hsm-adapters/algorithms.ts';
/** What the broker knows of a token, and how it reads what a token says of its firmware. */
const ADAPTER = ['hsm-adapters/adapter.ts', 'hsm-adapters/firmware.ts', ALGORITHMS] as const;
/** The ways to files: what is ours is written whole, nobody else's to read, and told from what others have put there. */
const FILES = 'broker/files/';
const FAILURE = 'broker/failure/';
const ENTRY = 'broker/audit/entry/';
/** Who asks, and whether that still holds. How it was found out is in the folders below. */
const CALLER = [
  'broker/identity/caller.ts',
  'broker/identity/caller-facts.ts',
  'broker/identity/standing.ts',
] as const;
/** What people agree to. */
const ACT = 'broker/approvals/act/';
/** What a PIN command is called, for whoever writes that name or reads an earlier version's. */
const PIN_COMMAND = 'hsm-adapters/pin-command-name.ts';
/** The proxy settings. Unlike the rest of its folder, it opens no connection. */
const PROXY = 'broker/egress/proxy.ts';
const PROCESSES = 'hsm-adapters/processes/';

const any = 'any' as const;

/** The longest prefix of a file's path decides. */
export const RULES: Readonly<Record<string, Rule>> = {
  'policy/': { local: ['policy/', ALGORITHMS], packages: [], builtins: [] },
  'policy/source/': { local: ['policy/', ALGORITHMS], packages: ['zod', 'yaml'], builtins: [] },
  'policy/schema/': { local: ['policy/', ALGORITHMS], packages: ['zod'], builtins: [] },
  'policy/replay/': { local: ['policy/', ALGORITHMS], packages: ['zod'], builtins: [] },
  'policy/condition/': {
    local: ['policy/', ALGORITHMS],
    packages: ['@marcbachmann/cel-js', 're2js'],
    builtins: [],
  },

  'hsm-adapters/algorithms.ts': { local: [], packages: [], builtins: [] },
  [PIN_COMMAND]: { local: [], packages: [], builtins: ['node:crypto'] },
  'hsm-adapters/firmware.ts': { local: ['hsm-adapters/adapter.ts'], packages: [], builtins: [] },
  'hsm-adapters/adapter.ts': { local: [ALGORITHMS], packages: [], builtins: [] },
  'hsm-adapters/processes/': { local: [], packages: [], builtins: any },
  'hsm-adapters/protocol/': { local: [...ADAPTER], packages: [], builtins: [] },
  'hsm-adapters/profiles/': { local: [...ADAPTER], packages: [], builtins: [] },
  // What operators are told of a token names commands. Text alone: it is no way into the broker.
  'hsm-adapters/supervisor/': {
    local: [
      ...ADAPTER,
      PROCESSES,
      'hsm-adapters/protocol/',
      'hsm-adapters/profiles/',
      'broker/advice/',
      PIN_COMMAND,
    ],
    packages: [],
    builtins: any,
  },
  // The native side, in processes of its own: nobody imports it.
  'hsm-adapters/pkcs11/': {
    local: [
      ...ADAPTER,
      PROCESSES,
      'hsm-adapters/protocol/',
      'hsm-adapters/profiles/',
      'hsm-adapters/pkcs11/',
    ],
    packages: [],
    builtins: any,
  },
  'hsm-adapters/pkcs11/cryptoki/': { local: [...ADAPTER], packages: ['pkcs11js'], builtins: any },
  'hsm-adapters/pkcs11/doctor/': { local: ['hsm-adapters/'], packages: ['graphene-pk11'], builtins: any },

  // What everybody may say: text alone, so that nobody is kept from using it.
  'broker/text/': { local: [], packages: [], builtins: ['node:fs', 'node:fs/promises'] },
  'broker/advice/': { local: [], packages: [], builtins: [] },
  'broker/telemetry/': { local: [FILES], packages: ['@opentelemetry/*', 'pino'], builtins: any },
  // Notes what methods and tokens did, and writes it down in protobuf.
  'broker/telemetry/traces/': {
    local: ['broker/telemetry/version.ts', 'broker/proto/', 'hsm-adapters/adapter.ts'],
    packages: ['protobufjs'],
    builtins: ['node:crypto'],
  },
  'broker/proto/': { local: ['broker/proto/'], packages: ['protobufjs'], builtins: any },
  // Files, for whoever holds some: their ways, modes and content. It knows nothing of what is in them.
  'broker/files/': { local: [], packages: [], builtins: any },
  'broker/egress/': { local: [], packages: [], builtins: any },
  'broker/failure/': { local: [...ADAPTER, ENTRY, ...CONTRACT], packages: [], builtins: [] },
  'broker/verify/': {
    local: [...ADAPTER, 'policy/names/', `${PROCESSES}modest-memory.ts`],
    packages: ['@noble/curves'],
    builtins: any,
  },

  'broker/identity/': { local: ['policy/names/', FAILURE, ...CONTRACT], packages: [], builtins: [] },
  'broker/identity/credential/': {
    local: [
      'broker/identity/',
      'broker/state/identity/',
      'broker/state/shared/cluster.ts',
      'policy/names/',
      ENTRY,
      FILES,
      FAILURE,
      ...CONTRACT,
    ],
    packages: [],
    builtins: ['node:crypto'],
  },
  'broker/identity/bundles/': {
    local: [
      'broker/identity/identity.ts',
      'broker/identity/x509/',
      'broker/identity/fetch/protocol.ts',
      'broker/identity/jwt/jwks.ts',
      PROXY,
      FILES,
    ],
    packages: [],
    builtins: ['node:crypto', 'node:fs', 'node:fs/promises', 'node:path'],
  },
  'broker/identity/workload-api/parent/': {
    local: ['broker/identity/', PROCESSES, ...CONTRACT],
    packages: [],
    builtins: [],
  },
  // The broker asks its agent with the client that workloads use.
  'broker/identity/workload-api/child/': {
    local: ['broker/identity/workload-api/protocol.ts', 'broker/client/workload-api/', PROCESSES],
    packages: [],
    builtins: [],
  },
  'broker/identity/jwt/': { local: ['policy/names/', FAILURE], packages: [], builtins: ['node:crypto'] },
  'broker/identity/oidc/': {
    local: ['broker/identity/jwt/', 'policy/names/', PROXY, FAILURE, PROCESSES],
    packages: [],
    builtins: ['node:util'],
  },
  'broker/identity/attest/': {
    local: [
      'broker/identity/attest/',
      'broker/identity/jwt/',
      'broker/identity/oidc/',
      'policy/names/',
      FAILURE,
      PROCESSES,
      ...CONTRACT,
    ],
    packages: ['jose', 'zod'],
    builtins: ['node:crypto'],
  },
  'broker/identity/fetch/': {
    local: [
      'broker/egress/',
      'broker/identity/fetch/protocol.ts',
      'broker/identity/x509/',
      'policy/names/',
      PROCESSES,
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  'broker/identity/proof/': {
    local: [...CALLER, FAILURE, ...CONTRACT],
    packages: ['jose'],
    builtins: ['node:crypto'],
  },
  'broker/identity/x509/': {
    local: ['broker/identity/identity.ts', 'policy/names/', ...CONTRACT],
    packages: ['@peculiar/asn1-schema', '@peculiar/asn1-x509'],
    builtins: any,
  },

  // The log's own mathematics, for whoever checks a log without a broker.
  'broker/audit/tlog/': { local: ['broker/audit/tlog/'], packages: [], builtins: ['node:crypto'] },
  'broker/audit/entry/': { local: ['broker/audit/tlog/'], packages: [], builtins: [] },
  // What is durable is published, and what is published answers questions: none of them knows the next.
  'broker/audit/write/': { local: [FILES, ENTRY, 'broker/audit/tlog/'], packages: [], builtins: any },
  'broker/audit/publish/': {
    local: ['broker/audit/write/', ENTRY, 'broker/audit/tlog/'],
    packages: [],
    builtins: any,
  },
  // Questions and their index know nothing of a running log: an auditor's command line asks a copy with the same code.
  'broker/audit/question/': {
    local: [ENTRY, 'policy/names/', 'policy/rule/scope.ts'],
    packages: [],
    builtins: [],
  },
  'broker/audit/search/': {
    local: ['broker/audit/question/', ENTRY, 'broker/audit/tlog/', FILES],
    packages: [],
    builtins: any,
  },
  'broker/audit/ask/': {
    local: [
      'broker/audit/question/',
      'broker/audit/search/',
      'broker/audit/publish/',
      'broker/audit/write/',
      ENTRY,
      'broker/audit/tlog/',
      FILES,
    ],
    packages: [],
    builtins: any,
  },
  'broker/audit/evidence/': { local: ['broker/audit/write/', ENTRY, FILES], packages: [], builtins: any },
  'broker/audit/': { local: ['broker/audit/', FILES, ...CONTRACT], packages: [], builtins: any },

  'broker/state/': {
    local: [
      'broker/state/file/',
      'broker/state/limits/',
      FILES,
      FAILURE,
      PIN_COMMAND,
      'policy/names/',
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  'broker/state/file/': { local: [], packages: [], builtins: [] },
  'broker/state/limits/': { local: [], packages: [], builtins: ['node:sqlite'] },
  'broker/state/shared/': { local: ['broker/state/', FAILURE, ...CONTRACT], packages: [], builtins: any },
  // The one place that speaks to a cluster's database; what that answers is parsed as a stranger's word.
  'broker/state/postgres/': {
    local: ['broker/state/shared/journal.ts', 'policy/names/'],
    packages: ['pg', 'zod'],
    builtins: any,
  },
  // Keeps the state of one broker in step with the others'. Rooms know it by `Cluster` alone.
  'broker/cluster/': { local: ['broker/state/', FAILURE, ...CONTRACT], packages: ['zod'], builtins: any },
  'broker/state/rotation/': { local: ['broker/state/', ...CONTRACT], packages: [], builtins: [] },
  'broker/state/backup/': { local: ['broker/state/'], packages: [], builtins: [] },
  'broker/state/tokens/': { local: ['broker/state/'], packages: [], builtins: [] },
  'broker/state/approvals/': { local: ['broker/state/'], packages: [], builtins: [] },
  'broker/state/policy/': { local: ['broker/state/'], packages: [], builtins: [] },
  'broker/state/identity/': { local: ['broker/state/'], packages: [], builtins: [] },
  'broker/state/certificates/': { local: ['broker/state/'], packages: [], builtins: [] },
  // Holds what the state says against what the log has: it knows both, and nobody who goes by either.
  'broker/replay/': { local: [ENTRY, PIN_COMMAND, 'broker/state/', ...CONTRACT], packages: [], builtins: [] },

  'broker/approvals/act/': {
    local: [ENTRY, FAILURE, 'broker/state/writes.ts', 'policy/', ...CONTRACT],
    packages: [],
    builtins: any,
  },
  'broker/approvals/signatures/': {
    local: [ACT, 'policy/', ALGORITHMS, ...CONTRACT],
    packages: ['jose', '@simplewebauthn/server'],
    builtins: any,
  },
  'broker/approvals/': {
    local: ['broker/approvals/', ENTRY, 'broker/state/', FAILURE, 'policy/', ...CONTRACT],
    packages: [],
    builtins: any,
  },
  // Whoever serves the pages to browsers sees nothing but what the broker answers.
  'broker/console/pages/': { local: ['broker/proto/page-calls.ts'], packages: [], builtins: [] },
  'broker/console/server/': {
    local: ['broker/approvals/', FAILURE, 'policy/', ...CONTRACT],
    packages: [],
    builtins: any,
  },

  'broker/keys/regions/': { local: [FAILURE, ...ADAPTER], packages: [], builtins: [] },
  'broker/keys/': {
    local: [
      // The list of unfinished token objects is a file.
      FILES,
      'broker/keys/regions/',
      'broker/verify/',
      'broker/state/',
      FAILURE,
      ENTRY,
      'policy/',
      ...ADAPTER,
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  'broker/keys/rotation/': {
    local: ['policy/', 'broker/keys/', 'broker/state/', FAILURE, ENTRY, ...CONTRACT],
    packages: [],
    builtins: [],
  },
  'broker/keys/consumers/': {
    local: ['broker/keys/key-catalog.ts', 'broker/state/', ENTRY, ...ADAPTER, ...CONTRACT],
    packages: [],
    builtins: [],
  },
  'broker/keys/lifecycle/': {
    local: ['broker/keys/', 'policy/names/', FAILURE, 'broker/state/', ...CONTRACT],
    packages: [],
    builtins: [],
  },
  'broker/keys/destruction/': {
    local: ['broker/keys/', 'policy/', 'broker/state/', FAILURE, ENTRY, ...ADAPTER, ...CONTRACT],
    packages: [],
    builtins: [],
  },
  // What the other brokers of a cluster are asked and told. Their words come from outside this process: zod reads them.
  'broker/keys/shared/': {
    local: ['broker/keys/', 'broker/state/', FAILURE, ENTRY, ...ADAPTER, ...CONTRACT],
    packages: ['zod'],
    builtins: ['node:crypto'],
  },
  // What is made of the catalog, and never the reverse: keys do not depend on who is told of them.
  'broker/keys/publication/': {
    local: ['broker/keys/', 'broker/verify/', ENTRY, 'policy/', ...ADAPTER, ...CONTRACT],
    packages: [],
    builtins: [],
  },
  'broker/consumption/': {
    local: [
      'broker/consumption/',
      ACT,
      'broker/state/',
      FAILURE,
      FILES,
      'broker/audit/',
      'broker/replay/',
      'broker/verify/same-bytes.ts',
      'policy/',
      ...ADAPTER,
      'broker/identity/',
      ...CONTRACT,
    ],
    packages: ['rate-limiter-flexible'],
    builtins: any,
  },
  'broker/tokens/': {
    local: [
      'broker/tokens/workers/',
      'broker/tokens/cluster/',
      // The receipt of a PIN change is durable before the change begins.
      FILES,
      'broker/keys/',
      'broker/state/',
      FAILURE,
      'broker/audit/',
      'broker/config/',
      'policy/names/',
      'hsm-adapters/supervisor/',
      PIN_COMMAND,
      ...ADAPTER,
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  // The log's key is a key like others and signs the log: neither keys nor log know of the other's part.
  'broker/log-key/': {
    local: ['broker/keys/', 'broker/audit/', 'broker/state/', FAILURE, 'policy/names/', ...CONTRACT],
    packages: [],
    builtins: [],
  },
  // Holds what tokens and their workers have counted against the log: neither knows of it.
  'broker/noticing/': {
    local: [
      'broker/audit/',
      'broker/keys/',
      'broker/config/reconciliation.ts',
      'hsm-adapters/supervisor/use-meter.ts',
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  // Chooses keys by what tokens and the log know of them, and gives their rotations turns: above all three.
  'broker/bulk/': {
    local: [
      'broker/keys/',
      'broker/tokens/',
      'broker/state/',
      'broker/audit/',
      FAILURE,
      'policy/',
      ...ADAPTER,
      ...CONTRACT,
    ],
    packages: [],
    builtins: [],
  },
  // Reads what entries say of identities, tokens, keys and certificates, each as its own folder does. It runs in the command line.
  'broker/impact/': {
    local: [
      'broker/audit/question/',
      ENTRY,
      'broker/identity/x509/',
      'broker/keys/key-state.ts',
      'broker/state/certificates/certificate-rows.ts',
      'broker/tokens/firmware-history.ts',
      'hsm-adapters/firmware.ts',
    ],
    packages: [],
    builtins: ['node:crypto'],
  },
  'broker/keyuse/': {
    local: [
      'broker/keyuse/',
      'broker/consumption/',
      'broker/keys/',
      'broker/tokens/',
      'broker/verify/',
      'broker/state/freezes.ts',
      'broker/state/shared/freshness.ts',
      'broker/state/certificates/',
      ACT,
      FAILURE,
      ENTRY,
      'policy/',
      ...ADAPTER,
      ...CALLER,
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  'broker/typed/': {
    local: [
      'broker/keyuse/',
      'broker/keys/',
      FAILURE,
      'policy/',
      ...ADAPTER,
      // How a signature of X.509 says its parameters: the same for who issues certificates and for who believes them.
      'broker/identity/x509/rsassa-pss.ts',
      // Claims are read in one way by who signs them and by who believes them.
      'broker/identity/jwt/strict-json.ts',
      ...CONTRACT,
    ],
    packages: ['@peculiar/asn1-schema', '@peculiar/asn1-x509'],
    builtins: any,
  },
  // What becomes of certificates and their issuers after typed signing, which knows nothing of it.
  'broker/certificates/': {
    local: [
      'broker/typed/',
      'broker/state/certificates/',
      'broker/state/shared/cluster.ts',
      'broker/keyuse/',
      'broker/keys/',
      FAILURE,
      'policy/',
      ...CONTRACT,
    ],
    packages: ['@peculiar/asn1-schema', '@peculiar/asn1-x509'],
    builtins: any,
  },
  'broker/policy-in-force/': {
    local: [
      'policy/',
      ACT,
      'broker/state/',
      'broker/audit/',
      'broker/typed/',
      'broker/keys/public-keys.ts',
      FAILURE,
      FILES,
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  // It checks approvers' signatures as an auditor does, and reads what other brokers report.
  'broker/policy-in-force/cluster/': {
    local: [
      'broker/policy-in-force/',
      'policy/',
      ACT,
      'broker/approvals/logged/',
      'broker/approvals/signatures/',
      'broker/state/',
      FAILURE,
      ...CONTRACT,
    ],
    packages: ['zod'],
    builtins: any,
  },

  'broker/api/': {
    local: [
      'broker/api/',
      'broker/identity/proof/proofs.ts',
      'broker/identity/credential/',
      'broker/bulk/',
      'broker/noticing/',
      'broker/keyuse/',
      'broker/consumption/repeat/',
      'broker/keys/',
      'broker/tokens/',
      'broker/typed/',
      'broker/certificates/',
      'broker/approvals/',
      'broker/audit/',
      'broker/verify/',
      'broker/state/restriction-writes.ts',
      'broker/state/freezes.ts',
      'broker/state/certificates/',
      `${PROCESSES}transient-map.ts`,
      FAILURE,
      'policy/',
      ...CALLER,
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },

  // What holds for every method of the control listener in a cluster, whatever it does.
  'broker/api/control/in-cluster/': {
    local: [
      'broker/api/wire/',
      'broker/consumption/repeat/',
      'broker/state/shared/',
      FAILURE,
      ...CALLER,
      ...CONTRACT,
    ],
    packages: [],
    builtins: [],
  },

  // What a gateway and the broker say to each other, and no more: either side of the process boundary.
  'broker/gateway/': {
    local: ['broker/identity/identity.ts', 'policy/names/', ...CONTRACT],
    packages: [],
    builtins: any,
  },
  'broker/gateway/child/': {
    local: [
      'broker/gateway/child/',
      'broker/gateway/protocol.ts',
      'broker/gateway/refusal.ts',
      'broker/identity/identity.ts',
      'broker/identity/x509/',
      'policy/names/',
      // Workloads are served in turn before the pipe as they are before a token; it knows neither.
      'broker/tokens/fair-queue.ts',
      PROCESSES,
      'broker/proto/',
    ],
    packages: ['@grpc/grpc-js', 'protobufjs'],
    builtins: any,
  },
  'broker/gateway/parent/': {
    local: ['broker/gateway/protocol.ts', 'broker/config/values.ts', PROCESSES, ...CONTRACT],
    packages: [],
    builtins: any,
  },
  'broker/courier/': { local: [PROXY], packages: [], builtins: [] },
  'broker/courier/child/': {
    local: [
      'broker/egress/',
      'broker/courier/child/',
      'broker/courier/sink-protocol.ts',
      'broker/courier/otlp-protocol.ts',
      'broker/courier/protocol.ts',
      'broker/courier/notice.ts',
      PROCESSES,
    ],
    packages: [],
    builtins: any,
  },
  'broker/courier/parent/sinks/': {
    local: ['broker/courier/parent/', 'broker/courier/sink-protocol.ts', ...CONTRACT],
    packages: [],
    builtins: ['node:timers/promises'],
  },
  'broker/courier/parent/otlp/': {
    local: ['broker/courier/parent/', 'broker/courier/otlp-protocol.ts', ...CONTRACT],
    packages: [],
    builtins: [],
  },
  'broker/courier/parent/': {
    local: ['broker/courier/protocol.ts', 'broker/courier/notice.ts', PROCESSES, ...CONTRACT],
    packages: [],
    builtins: any,
  },

  // Also for the child that follows the broker's own agent: it needs nothing else of the client.
  'broker/client/workload-api/': { local: [], packages: ['@grpc/grpc-js', 'protobufjs'], builtins: any },
  'broker/client/': {
    local: ['broker/client/', 'broker/proto/'],
    packages: ['@grpc/grpc-js', '@grpc/proto-loader'],
    builtins: any,
  },
  // A client like any other, that can check a log and an approval by itself: an approver's own command line shows the
  // very document that it signs, and an auditor's compares a use with its approval as the broker compared it.
  'broker/cli/': {
    local: [
      'broker/cli/',
      'broker/impact/',
      'broker/client/',
      // A ciphertext names its key and its version.
      'broker/keys/ciphertext.ts',
      // A signature is looked up in the form in which it was logged.
      'broker/keys/algorithms.ts',
      // What it has written in place is durable, as the broker's own files are.
      FILES,
      'broker/audit/tlog/',
      // It checks, repairs and restores the files of a log while no broker runs.
      'broker/audit/fsck/',
      'broker/audit/retention/',
      'broker/audit/write/',
      // It asks a copy of a log as the broker asks its own.
      ENTRY,
      'broker/audit/question/',
      'broker/audit/search/',
      ACT,
      'broker/approvals/logged/',
      'policy/',
      // What a token says of its firmware is compared in one way.
      'hsm-adapters/firmware.ts',
      ...CONTRACT,
    ],
    packages: ['commander', 'zod'],
    builtins: any,
  },
  // The one place where a command is an application with OpenTelemetry's SDK.
  'broker/cli/shared/tracing.ts': {
    local: ['broker/client/'],
    packages: ['@opentelemetry/api', '@opentelemetry/sdk-node'],
    builtins: [],
  },
  // A past certificate is judged by the checks that issuing makes, and not by a second set.
  'broker/cli/audit/review/': {
    local: [
      'broker/cli/',
      'broker/client/',
      'broker/audit/question/',
      ENTRY,
      'broker/typed/relint.ts',
      'policy/',
      ...CONTRACT,
    ],
    packages: ['commander', 'zod'],
    builtins: any,
  },
  'broker/init/': {
    local: [FILES, 'policy/names/', ...CONTRACT],
    packages: ['@peculiar/x509', 'reflect-metadata'],
    builtins: any,
  },
  'broker/init/production/': {
    local: ['broker/init/client-profiles.ts', 'broker/init/init-error.ts', FILES, ...CONTRACT],
    packages: [],
    builtins: any,
  },
  'broker/config/': {
    local: [
      // The witness policy is read with it, and comes into force with it.
      'broker/audit/witness/policy-file.ts',
      PROXY,
      // What it can say of issuers.
      'broker/identity/oidc/',
      // What lastmile.yaml can say of destinations.
      'broker/courier/protocol.ts',
      'broker/courier/notice.ts',
      'broker/courier/sink-protocol.ts',
      'broker/courier/otlp-protocol.ts',
      // Whoever can change a directory on the way to a file decides what the file is.
      FILES,
      'policy/',
      ...ADAPTER,
      PROCESSES,
      'hsm-adapters/profiles/',
      'hsm-adapters/supervisor/token-files.ts',
      ...CONTRACT,
    ],
    packages: ['zod'],
    builtins: any,
  },
  'broker/in-force/': {
    local: [
      PROCESSES,
      'broker/config/',
      'broker/courier/parent/',
      'broker/courier/protocol.ts',
      // Changes of lastmile.yaml are on record, one at a time.
      ENTRY,
      FAILURE,
      'broker/state/restriction-writes.ts',
      'broker/gateway/protocol.ts',
      'broker/identity/',
      FILES,
      'policy/names/spiffe-id.ts',
      'policy/source/',
      ...ADAPTER,
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  'broker/status/': {
    local: [
      'policy/names/',
      'broker/gateway/protocol.ts',
      'broker/keys/',
      'broker/audit/',
      'policy/decision.ts',
      'policy/quorum.ts',
      'policy/names/',
      'broker/state/shared/',
      ...ADAPTER,
      ...CONTRACT,
    ],
    // What other brokers say of themselves may be of another version.
    packages: ['zod'],
    builtins: any,
  },
  'broker/doctor/': {
    local: [
      'broker/cli/shared/',
      'broker/config/',
      'broker/init/module-path.ts',
      'broker/state/database.ts',
      'broker/state/token-rows.ts',
      'broker/tokens/workers/pin-notice.ts',
      ...ADAPTER,
      PROCESSES,
      'hsm-adapters/profiles/',
      'hsm-adapters/protocol/',
      'hsm-adapters/supervisor/',
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
  // The composition root: what it may import is everything but the native side.
  'broker/start/': {
    local: ['broker/', 'policy/', ...ADAPTER, PROCESSES, 'hsm-adapters/supervisor/'],
    packages: [],
    builtins: any,
  },
  // The manifest of a backup is a file that anybody may have written.
  'broker/start/backup/': { local: ['broker/', 'policy/'], packages: ['zod'], builtins: any },
  'broker/main.ts': {
    local: [
      'broker/start/',
      'broker/doctor/',
      'broker/cli/',
      'broker/policy-in-force/profile-check.ts',
      ...CONTRACT,
    ],
    packages: [],
    builtins: any,
  },
};

/** Modules that only some may import, whatever the rules of the importer allow. */
const RESERVED: readonly { readonly target: string; readonly importers: readonly string[] }[] = [
  { target: 'broker/main.ts', importers: [] },
  { target: 'broker/start/', importers: ['broker/start/', 'broker/main.ts'] },
  // A process boundary: whoever is on the other side is reached through its pipe.
  { target: 'broker/identity/fetch/child/', importers: ['broker/identity/fetch/child/'] },
  { target: 'broker/identity/workload-api/child/', importers: ['broker/identity/workload-api/child/'] },
  { target: 'broker/gateway/child/', importers: ['broker/gateway/child/'] },
  { target: 'broker/identity/attest/child/', importers: ['broker/identity/attest/child/'] },
  // A stranger's JWT is taken apart in the verifier's process, never in the broker.
  {
    target: 'broker/identity/jwt/compact-jwt.ts',
    importers: [
      'broker/identity/attest/child/',
      'broker/identity/jwt/registered-claims.ts',
      'broker/identity/oidc/mapped-claims.ts',
    ],
  },
  // The broker itself opens no outbound connection.
  ...['broker/egress/connect.ts', 'broker/egress/http-client.ts'].map((target) => ({
    target,
    importers: ['broker/egress/', 'broker/courier/child/', 'broker/identity/fetch/child/'],
  })),
  { target: 'broker/courier/child/', importers: ['broker/courier/child/'] },
  { target: 'hsm-adapters/pkcs11/', importers: ['hsm-adapters/pkcs11/'] },
];

/** Why this arrow is wrong, or undefined. */
export function objection(arrow: Arrow): string | undefined {
  for (const { target, importers } of RESERVED) {
    if (arrow.to.startsWith(target) && !importers.some((importer) => arrow.from.startsWith(importer))) {
      return `only ${importers.join(', ') || 'nobody'} may import ${target}`;
    }
  }
  const prefix = Object.keys(RULES)
    .filter((candidate) => arrow.from.startsWith(candidate))
    .reduce((longest, candidate) => (candidate.length > longest.length ? candidate : longest), '');
  const rule = RULES[prefix];
  if (rule === undefined) return 'no rule covers the importing file: add one';
  if (arrow.to.startsWith('node:')) {
    if (rule.builtins === 'any' || rule.builtins.includes(arrow.to)) return undefined;
    return `${prefix} may import ${rule.builtins.join(', ') || 'no'} built-in modules`;
  }
  if (isLocal(arrow.to)) {
    if (posix.dirname(arrow.to) === posix.dirname(arrow.from)) return undefined;
    // Every module may decode users' text. `policy/` is pure, so it may not read files.
    if (arrow.to.startsWith(arrow.from.startsWith('policy/') ? 'broker/text/decode.ts' : 'broker/text/'))
      return undefined;
    if (rule.local.some((allowed) => arrow.to.startsWith(allowed))) return undefined;
    return `${prefix} may import ${rule.local.join(', ')}`;
  }
  if (rule.packages.some((allowed) => matchesPackage(arrow.to, allowed))) return undefined;
  return `${prefix} may import ${rule.packages.join(', ') || 'no'} packages`;
}

function isLocal(to: string): boolean {
  return /^(broker|policy|hsm-adapters|test|bench|deploy)\//.test(to) || to.endsWith('.ts');
}

function matchesPackage(specifier: string, allowed: string): boolean {
  if (allowed.endsWith('/*')) return specifier.startsWith(allowed.slice(0, -1));
  return specifier === allowed || specifier.startsWith(`${allowed}/`);
}
