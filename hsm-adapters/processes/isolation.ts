/** Defines the Node options and user ids that isolate each role of child process. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { ChildUser } from './child-side.ts';
import {
  codePaths,
  DOCTOR_CODE,
  EGRESS_CODE,
  EXTENSION,
  FETCHER_CODE,
  GATEWAY_CODE,
  METRICS_CODE,
  PUBLICATION_CODE,
  type RoleCode,
  VERIFIER_CODE,
  WORKER_CODE,
  WORKLOAD_API_CODE,
  withSymlinkTarget,
} from './role-code.ts';

/**
 * The user id is the security boundary. Node's permission model is only defence in depth: it does not restrict signals,
 * inherited descriptors or native code. test/integration/isolation/ runs hostile programs with exactly these settings.
 */

/** Returns the directory that contains `broker/` and `hsm-adapters/`: the repository root or the build output. */
export function treeRoot(): string {
  return fileURLToPath(new URL('../../', import.meta.url));
}

export function entryUrl(pathWithoutExtension: string, root: string = treeRoot()): URL {
  return pathToFileURL(`${join(root, pathWithoutExtension)}${EXTENSION}`);
}

// `node:sqlite` bypasses the permission model for file writes. SIGUSR1 would open the inspector for any process that
// can send signals. Parallel scavenging costs more than it saves on these small young generations.
const COMMON_FLAGS = [
  '--permission',
  // From Node 26.11 on, opening the inherited channel and lifeline needs this. `connectToParent` then drops it.
  '--allow-net',
  '--no-parallel-scavenge',
  '--no-experimental-sqlite',
  '--disable-sigusr1',
  '--disable-warning=ExperimentalWarning',
  // For memory-tuning.ts.
  '--expose-gc',
  // Node strips types once, with WebAssembly. Optimising that code takes a quarter of startup and retains 15 MiB.
  ...(EXTENSION === '.ts' ? ['--liftoff-only'] : []),
] as const;

/** Flags for the gateway and the control gateway, which drop `net` and `fs.read` once they listen. */
export function gatewayFlags(root: string): string[] {
  return [...COMMON_FLAGS, '--no-addons', ...reads(codePaths(root, GATEWAY_CODE))];
}

/** Flags for the fetcher, which keeps network access and drops `fs.read` after loading. */
export function fetcherFlags(root: string): string[] {
  return [...COMMON_FLAGS, '--no-addons', ...reads(codePaths(root, FETCHER_CODE))];
}

/** Flags for the Workload API client, which keeps network access and drops `fs.read` after loading. */
export function workloadApiFlags(root: string): string[] {
  return [...COMMON_FLAGS, '--no-addons', ...reads(codePaths(root, WORKLOAD_API_CODE))];
}

/** Flags for the publication gateway. It drops the same permissions as the other gateways and reads no packages. */
export function publicationFlags(root: string): string[] {
  return [...COMMON_FLAGS, '--no-addons', ...reads(codePaths(root, PUBLICATION_CODE))];
}

/** Flags for the metrics gateway, which drops the same permissions as the publication gateway. */
export function metricsFlags(root: string): string[] {
  return [...COMMON_FLAGS, '--no-addons', ...reads(codePaths(root, METRICS_CODE))];
}

/** Flags for a verifier, which drops `net` and `fs.read` before it reads any evidence. */
export function verifierFlags(root: string, code: RoleCode = VERIFIER_CODE): string[] {
  return [...COMMON_FLAGS, '--no-addons', ...reads(codePaths(root, code))];
}

interface WorkerFiles {
  /** Absent if the PIN arrives on a descriptor. */
  readonly pinFile?: string | undefined;
  /** For a PIN change, the worker reads `nextPinFile` and writes `receipt`. */
  readonly nextPinFile?: string | undefined;
  readonly receipt?: string | undefined;
  /** The PKCS#11 library. The worker reads it to compute the digest for the runtime manifest. */
  readonly module: string;
  /** The module's configuration, which a worker with a `UsageApi` checks. */
  readonly moduleConfig?: string | undefined;
}

/**
 * A worker drops all permissions before the module runs, and can then use only the add-on already loaded. Only a worker
 * with a `UsageApi` keeps the network.
 */
export function workerFlags(root: string, files: WorkerFiles, code: RoleCode = WORKER_CODE): string[] {
  const granted = [files.module, files.moduleConfig, files.pinFile, files.nextPinFile].filter(
    (file) => file !== undefined,
  );
  return [
    ...COMMON_FLAGS,
    '--allow-addons',
    '--allow-worker',
    '--disable-warning=SecurityWarning',
    ...reads([...codePaths(root, code), ...granted.flatMap(withSymlinkTarget)]),
    ...grants('--allow-fs-write', files.receipt === undefined ? [] : withSymlinkTarget(files.receipt)),
  ];
}

export function doctorFlags(root: string, files: WorkerFiles): string[] {
  return workerFlags(root, files, DOCTOR_CODE);
}

interface EgressFiles {
  /** Needs read and write access. */
  readonly queueDirectory: string;
  /** The destinations' secrets and CA certificates, which the process reads before it drops privileges. */
  readonly files: readonly string[];
  /** Sink files to which the process appends audit entries. */
  readonly sinkFiles?: readonly string[];
  /** True if hook programs are configured. They run as the egress process's user, outside the permission model. */
  readonly hasHooks: boolean;
}

/** Flags for the egress process, which keeps network access. */
export function egressFlags(
  root: string,
  { queueDirectory, files, sinkFiles = [], hasHooks }: EgressFiles,
): string[] {
  const written = [...withSymlinkTarget(join(queueDirectory, '/')), ...sinkFiles];
  return [
    ...COMMON_FLAGS,
    '--no-addons',
    ...(hasHooks ? ['--allow-child-process', '--disable-warning=SecurityWarning'] : []),
    ...reads([...codePaths(root, EGRESS_CODE), ...files.flatMap(withSymlinkTarget), ...written]),
    ...grants('--allow-fs-write', written),
  ];
}

function reads(paths: readonly string[]): string[] {
  return grants('--allow-fs-read', paths);
}

function grants(option: string, paths: readonly string[]): string[] {
  for (const path of paths) {
    // Node would treat these characters as a pattern and grant too much.
    if (path.includes('*') || path.includes(','))
      throw new Error(`a path with \`*\` or \`,\` cannot be granted: ${path}`);
  }
  return [...new Set(paths)].map((path) => `${option}=${path}`);
}

/** These user ids need no entry in /etc/passwd. */
export const DEFAULT_UID_BASE = 64_000;

/**
 * Undefined if the broker cannot switch users. Workload gateways share one user, because they share a socket. A token's
 * files belong to its worker's user, so a token must keep its `number` when others are added or removed.
 */
export interface RoleUsers {
  readonly gateway: ChildUser | undefined;
  readonly controlGateway: ChildUser | undefined;
  readonly fetcher: ChildUser | undefined;
  readonly workloadApi: ChildUser | undefined;
  readonly courier: ChildUser | undefined;
  readonly publicationGateway: ChildUser | undefined;
  readonly metricsGateway: ChildUser | undefined;
  readonly verifier: ChildUser | undefined;
  /** `number` ranges from 0 to 999. `groups` names the supplementary groups that the module needs. */
  worker(number: number, groups?: readonly string[]): ChildUser | undefined;
}

export const WORKER_UID_OFFSET = 10;
const NOBODY = 65_534;

export function roleUsers(
  options: { readonly uidBase?: number | undefined; readonly isRoot?: boolean | undefined } = {},
): RoleUsers {
  const base = options.uidBase ?? DEFAULT_UID_BASE;
  if (!(options.isRoot ?? process.getuid?.() === 0)) {
    return {
      gateway: undefined,
      controlGateway: undefined,
      fetcher: undefined,
      workloadApi: undefined,
      courier: undefined,
      publicationGateway: undefined,
      metricsGateway: undefined,
      verifier: undefined,
      worker: () => undefined,
    };
  }
  if (!Number.isSafeInteger(base) || base < 1000)
    throw new Error('user ids for child processes must start at 1000 or above');
  return {
    gateway: { uid: base, gid: base, groups: [] },
    controlGateway: { uid: base + 1, gid: base + 1, groups: [] },
    courier: { uid: base + 2, gid: base + 2, groups: [] },
    publicationGateway: { uid: base + 3, gid: base + 3, groups: [] },
    verifier: { uid: base + 4, gid: base + 4, groups: [] },
    fetcher: { uid: base + 5, gid: base + 5, groups: [] },
    workloadApi: { uid: base + 6, gid: base + 6, groups: [] },
    metricsGateway: { uid: base + 7, gid: base + 7, groups: [] },
    worker: (number, groups = []) => {
      if (!Number.isInteger(number) || number < 0 || number > 999) {
        throw new Error(`no user id for token worker ${number}`);
      }
      const id = base + WORKER_UID_OFFSET + number;
      if (id === NOBODY)
        throw new Error(
          'the user ids for child processes include that of `nobody`, which other services share',
        );
      return { uid: id, gid: id, groups: groups.map(groupId) };
    },
  };
}

export function groupId(name: string): number {
  const line = readFileSync('/etc/group', 'utf8')
    .split('\n')
    .find((entry) => entry.startsWith(`${name}:`));
  const id = Number(line?.split(':')[2]);
  if (!Number.isSafeInteger(id) || id <= 0)
    throw new Error(`no group \`${name}\` that a token worker can use`);
  return id;
}

type IsolationReport = 'processes isolated by user id' | 'processes not isolated';

/** Processes are isolated if the broker and all children have distinct user ids. */
export function isolationReport(
  children: readonly (ChildUser | undefined)[],
  brokerUid: number | undefined = process.getuid?.(),
): IsolationReport {
  const uids = children.map((user) => user?.uid);
  const isSeparate = !uids.includes(undefined) && new Set([...uids, brokerUid]).size === uids.length + 1;
  return isSeparate ? 'processes isolated by user id' : 'processes not isolated';
}
