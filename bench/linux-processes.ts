import { readdirSync, readFileSync } from 'node:fs';

/** Reads CPU and memory statistics of the measured processes from /proc, so it works only on Linux. */

export interface MeasuredProcess {
  readonly pid: number;
  /** `broker`, or a child's role, such as `gateway`, `control-gateway` or `token-worker`. */
  readonly role: string;
}

/** The broker and its children. */
export function brokerProcesses(brokerPid: number): readonly MeasuredProcess[] {
  const children = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => parentIn(readIfThere(`/proc/${pid}/stat`) ?? '') === brokerPid);
  return [
    { pid: brokerPid, role: 'broker' },
    ...children.map((pid) => ({ pid, role: roleOf(readFileSync(`/proc/${pid}/cmdline`, 'utf8')) })),
  ];
}

/**
 * `helpers` are V8's GC and compiler threads. `files` are libuv's pool threads, which call the PKCS#11 module in a
 * worker.
 */
export const THREAD_KINDS = ['main', 'verification', 'files', 'helpers', 'other'] as const;
export type ThreadKind = (typeof THREAD_KINDS)[number];

export interface ThreadUse {
  readonly id: number;
  readonly kind: ThreadKind;
  /** CPU time since the thread started. */
  readonly micros: number;
  /** Voluntary context switches. */
  readonly switches: number;
}

/**
 * Returns the live threads.
 * @throws if the process has exited
 */
export function threadsOf(pid: number): readonly ThreadUse[] {
  return readdirSync(`/proc/${pid}/task`).flatMap((id) => {
    const [status, schedstat] = ['status', 'schedstat'].map((name) =>
      readIfThere(`/proc/${pid}/task/${id}/${name}`),
    );
    return status === undefined || schedstat === undefined ? [] : parseThread(status, schedstat);
  });
}

/** Parses /proc/PID/task/ID/status and schedstat, whose first field is CPU time in nanoseconds. */
export function parseThread(status: string, schedstat: string): ThreadUse {
  const field = (name: string): string => new RegExp(`^${name}:\\s+(.*)$`, 'm').exec(status)?.[1] ?? '';
  return {
    id: Number(field('Pid')),
    kind: field('Pid') === field('Tgid') ? 'main' : (KINDS_BY_NAME[field('Name')] ?? 'other'),
    micros: Number.parseInt(schedstat, 10) / 1000,
    switches: Number(field('voluntary_ctxt_switches')),
  };
}

/** The kernel truncates thread names to 15 characters. */
const KINDS_BY_NAME: Readonly<Record<string, ThreadKind>> = {
  'signature-verif': 'verification',
  'libuv-worker': 'files',
  'node-V8Worker': 'helpers',
};

/** Returns the CPU time of all live threads. */
export function cpuMs(pid: number): number {
  return threadsOf(pid).reduce((sum, { micros }) => sum + micros, 0) / 1000;
}

/** Returns the CPU time of a process, with its ended threads and children, to the nearest 10 ms. */
export function totalCpuMs(pid: number): number {
  const line = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const ticks = line
    .slice(line.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 15);
  return ticks.reduce((sum, each) => sum + 10 * Number(each), 0);
}

/** Returns the proportional set size (PSS), which divides shared pages among their processes. */
export function proportionalMib(pid: number): number {
  return mibOf(pid, 'smaps_rollup', 'Pss');
}

export function residentMib(pid: number): number {
  return mibOf(pid, 'status', 'VmRSS');
}

function mibOf(pid: number, file: string, field: string): number {
  const kib = new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(
    readFileSync(`/proc/${pid}/${file}`, 'utf8'),
  )?.[1];
  if (kib === undefined) throw new Error(`process ${pid} has no memory`);
  return Number(kib) / 1024;
}

function readIfThere(path: string): string | undefined {
  try {
    return readFileSync(path, 'latin1');
  } catch (error) {
    // The process or thread exited after it was listed.
    if (error instanceof Error && 'code' in error && (error.code === 'ENOENT' || error.code === 'ESRCH'))
      return undefined;
    throw error;
  }
}

/**
 * Returns the parent id from a /proc/PID/stat line. The parenthesised command name may itself contain spaces and
 * parentheses.
 */
export function parentIn(line: string): number {
  return Number(line.slice(line.lastIndexOf(')') + 2).split(' ')[1]);
}

/** The broker passes each child's role as JSON in the last argument. */
export function roleOf(cmdline: string): string {
  const last = cmdline.split('\0').findLast((argument) => argument !== '') ?? '';
  try {
    const { role } = JSON.parse(last) as { role?: unknown };
    return typeof role === 'string' ? role : 'unnamed';
  } catch {
    return 'unnamed';
  }
}
