import { readdirSync, readFileSync } from 'node:fs';

/** What the kernel knows of the processes under measurement. Linux only: elsewhere there is no /proc. */

export interface MeasuredProcess {
  readonly pid: number;
  /** `broker`, or the role that the broker gave its child: `gateway`, `control-gateway`, `token-worker`. */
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

/** `helpers`: V8's, which collect garbage and compile. `files`: libuv's, which in a worker call the module. */
export const THREAD_KINDS = ['main', 'verification', 'files', 'helpers', 'other'] as const;
export type ThreadKind = (typeof THREAD_KINDS)[number];

export interface ThreadUse {
  readonly id: number;
  readonly kind: ThreadKind;
  /** Processor time since the thread began. */
  readonly micros: number;
  /** How often it has gone to sleep of its own accord. */
  readonly switches: number;
}

/** Those that live now. @throws when the process has gone */
export function threadsOf(pid: number): readonly ThreadUse[] {
  return readdirSync(`/proc/${pid}/task`).flatMap((id) => {
    const [status, schedstat] = ['status', 'schedstat'].map((name) =>
      readIfThere(`/proc/${pid}/task/${id}/${name}`),
    );
    return status === undefined || schedstat === undefined ? [] : parseThread(status, schedstat);
  });
}

/** Of /proc/PID/task/ID/status and schedstat, whose first number is nanoseconds on a processor. */
export function parseThread(status: string, schedstat: string): ThreadUse {
  const field = (name: string): string => new RegExp(`^${name}:\\s+(.*)$`, 'm').exec(status)?.[1] ?? '';
  return {
    id: Number(field('Pid')),
    kind: field('Pid') === field('Tgid') ? 'main' : (KINDS_BY_NAME[field('Name')] ?? 'other'),
    micros: Number.parseInt(schedstat, 10) / 1000,
    switches: Number(field('voluntary_ctxt_switches')),
  };
}

/** The kernel keeps 15 characters. */
const KINDS_BY_NAME: Readonly<Record<string, ThreadKind>> = {
  'signature-verif': 'verification',
  'libuv-worker': 'files',
  'node-V8Worker': 'helpers',
};

/** Processor time of all threads that live now. */
export function cpuMs(pid: number): number {
  return threadsOf(pid).reduce((sum, { micros }) => sum + micros, 0) / 1000;
}

/** Resident memory, a page that several processes share counted in equal parts (PSS). */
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
    // It ended between the listing and the reading.
    if (error instanceof Error && 'code' in error && (error.code === 'ENOENT' || error.code === 'ESRCH'))
      return undefined;
    throw error;
  }
}

/** Of a line of /proc/PID/stat. The command's name stands in parentheses and may itself hold blanks and parentheses. */
export function parentIn(line: string): number {
  return Number(line.slice(line.lastIndexOf(')') + 2).split(' ')[1]);
}

/** The broker's children carry their role as JSON in their last argument. */
export function roleOf(cmdline: string): string {
  const last = cmdline.split('\0').findLast((argument) => argument !== '') ?? '';
  try {
    const { role } = JSON.parse(last) as { role?: unknown };
    return typeof role === 'string' ? role : 'unnamed';
  } catch {
    return 'unnamed';
  }
}
