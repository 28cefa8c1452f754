/** What each role may do: the options that Node is started with, and the user ids. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { ChildUser } from './child-side.ts';
import {
  COURIER_CODE,
  codePaths,
  DOCTOR_CODE,
  EXTENSION,
  FETCHER_CODE,
  GATEWAY_CODE,
  METRICS_CODE,
  PUBLICATION_CODE,
  type RoleCode,
  VERIFIER_CODE,
  WORKER_CODE,
  WORKLOAD_API_CODE,
  withTarget,
} from './role-code.ts';

/**
 * What each role may do: Node's options and the user ids.
 *
 * The boundary is the user id. The permission model is a seat belt around it: it restricts neither signals nor
 * inherited descriptors nor native code. test/integration/isolation/ starts intruders with exactly these.
 */

/** The directory that holds `broker/` and `hsm-adapters/`: the clone, or the build's output. */
export function treeRoot(): string {
  return fileURLToPath(new URL('../../', import.meta.url));
}

export function entryUrl(pathWithoutExtension: string, root: string = treeRoot()): URL {
  return pathToFileURL(`${join(root, pathWithoutExtension)}${EXTENSION}`);
}

// `node:sqlite` writes files without any grant; SIGUSR1 would open the inspector for anybody who may signal. Young
// generations are small here: helping threads wake up for them at more cost than they save.
const EVERY_ROLE = [
  '--permission',
  '--no-parallel-scavenge',
  '--no-experimental-sqlite',
  '--disable-sigusr1',
  '--disable-warning=ExperimentalWarning',
  // For `collectAfterLoading`.
  '--expose-gc',
  // Node strips types with WebAssembly, once: optimising that takes a quarter of a child's start, and 15 MiB for good.
  ...(EXTENSION === '.ts' ? ['--liftoff-only'] : []),
] as const;

/** For the gateway and the control gateway. `net` and `fs.read` are dropped once it listens. */
export function gatewayFlags(root: string): string[] {
  return [...EVERY_ROLE, '--allow-net', '--no-addons', ...reads(codePaths(root, GATEWAY_CODE))];
}

/** For the fetcher, which calls out all its life. `fs.read` is dropped once it has loaded. */
export function fetcherFlags(root: string): string[] {
  return [...EVERY_ROLE, '--allow-net', '--no-addons', ...reads(codePaths(root, FETCHER_CODE))];
}

/** For the client of the Workload API, likewise. */
export function workloadApiFlags(root: string): string[] {
  return [...EVERY_ROLE, '--allow-net', '--no-addons', ...reads(codePaths(root, WORKLOAD_API_CODE))];
}

/** For the publication gateway, as for the other gateways: it reads its own few modules, and no package. */
export function publicationFlags(root: string): string[] {
  return [...EVERY_ROLE, '--allow-net', '--no-addons', ...reads(codePaths(root, PUBLICATION_CODE))];
}

/** For the metrics gateway, which gives up the same as the publication gateway. */
export function metricsFlags(root: string): string[] {
  return [...EVERY_ROLE, '--allow-net', '--no-addons', ...reads(codePaths(root, METRICS_CODE))];
}

/** For the verifier, which never has a network. `fs.read` is dropped once it has loaded. */
export function verifierFlags(root: string): string[] {
  return [...EVERY_ROLE, '--no-addons', ...reads(codePaths(root, VERIFIER_CODE))];
}

interface WorkerFiles {
  /** Absent when the PIN comes through a descriptor. */
  readonly pinFile?: string | undefined;
  /** Of a worker that changes the PIN: the next one is read, the receipt written. */
  readonly nextPinFile?: string | undefined;
  readonly receipt?: string | undefined;
  /** The PKCS#11 library: its digest goes into the software generation. */
  readonly module: string;
}

/** For a token worker. Everything but loading native code that is already open is dropped before the module runs. */
export function workerFlags(root: string, files: WorkerFiles, code: RoleCode = WORKER_CODE): string[] {
  const granted = [files.module, files.pinFile, files.nextPinFile].filter((file) => file !== undefined);
  return [
    ...EVERY_ROLE,
    '--allow-addons',
    '--allow-worker',
    '--disable-warning=SecurityWarning',
    ...reads([...codePaths(root, code), ...granted.flatMap(withTarget)]),
    ...grants('--allow-fs-write', files.receipt === undefined ? [] : withTarget(files.receipt)),
  ];
}

/** For the doctor, which does with a module what a worker does, and more. */
export function doctorFlags(root: string, files: WorkerFiles): string[] {
  return workerFlags(root, files, DOCTOR_CODE);
}

interface CourierFiles {
  /** Read and written. */
  readonly queueDirectory: string;
  /** Secrets of its destinations, and roots that they are trusted by: read before it gives up its user id. */
  readonly files: readonly string[];
  /** Files that it appends entries to. */
  readonly sinkFiles?: readonly string[];
  /** Programs are configured that it starts; they run as its user, and the permission model does not reach them. */
  readonly hasHooks: boolean;
}

/** For the courier, which calls out all its life. */
export function courierFlags(
  root: string,
  { queueDirectory, files, sinkFiles = [], hasHooks }: CourierFiles,
): string[] {
  const written = [...withTarget(join(queueDirectory, '/')), ...sinkFiles];
  return [
    ...EVERY_ROLE,
    '--allow-net',
    '--no-addons',
    ...(hasHooks ? ['--allow-child-process', '--disable-warning=SecurityWarning'] : []),
    ...reads([...codePaths(root, COURIER_CODE), ...files.flatMap(withTarget), ...written]),
    ...grants('--allow-fs-write', written),
  ];
}

function reads(paths: readonly string[]): string[] {
  return grants('--allow-fs-read', paths);
}

function grants(option: string, paths: readonly string[]): string[] {
  for (const path of paths) {
    // Node reads these as a pattern and would grant more than was meant.
    if (path.includes('*') || path.includes(','))
      throw new Error(`a path with \`*\` or \`,\` cannot be granted: ${path}`);
  }
  return [...new Set(paths)].map((path) => `${option}=${path}`);
}

/** Numbers need no entry in /etc/passwd. */
export const DEFAULT_UID_BASE = 64_000;

/**
 * A user of its own for each role, or none (undefined) where the broker may not change users.
 *
 * All gateways for workloads are one user, as they share one listening socket anyway. A
 * token worker's files belong to its user: `number` must stay with the token while others come and go.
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
  /** `number` from 0 to 999. `groups` are the names of extra groups that the module needs. */
  worker(number: number, groups?: readonly string[]): ChildUser | undefined;
}

const WORKERS_FROM = 10;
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
    throw new Error('user ids for the children start at 1000 or above');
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
      const id = base + WORKERS_FROM + number;
      if (id === NOBODY) throw new Error('the user ids for the children reach `nobody`, whom others share');
      return { uid: id, gid: id, groups: groups.map(groupId) };
    },
  };
}

function groupId(name: string): number {
  const line = readFileSync('/etc/group', 'utf8')
    .split('\n')
    .find((entry) => entry.startsWith(`${name}:`));
  const id = Number(line?.split(':')[2]);
  if (!Number.isSafeInteger(id) || id <= 0)
    throw new Error(`no group \`${name}\` that a token worker could keep`);
  return id;
}

type IsolationReport = 'processes isolated by user id' | 'processes not isolated';

/** What `status` and the start-up banner say, of the user ids that the children end up with and the broker's own. */
export function isolationReport(
  children: readonly (ChildUser | undefined)[],
  brokerUid: number | undefined = process.getuid?.(),
): IsolationReport {
  const uids = children.map((user) => user?.uid);
  const isSeparate = !uids.includes(undefined) && new Set([...uids, brokerUid]).size === uids.length + 1;
  return isSeparate ? 'processes isolated by user id' : 'processes not isolated';
}
