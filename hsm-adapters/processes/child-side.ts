/** Sets up a child process: reads its arguments, connects it to the broker and drops its privileges. */

import { once } from 'node:events';
import { Socket } from 'node:net';
import { Worker } from 'node:worker_threads';
import { FrameChannel, type FrameError, type FrameHandlers } from './frame-channel.ts';
import { collectAfterLoading } from './memory-tuning.ts';

/**
 * Descriptor 3 is the frame pipe to the broker (`child-process.ts`), and 4 is the lifeline that detects its death. A
 * child imports all its code and drops its user id and permissions before it parses untrusted input or runs vendor
 * code.
 */
export interface ChildUser {
  readonly uid: number;
  readonly gid: number;
  /** Supplementary groups to keep. All others are dropped. */
  readonly groups: readonly number[];
}

interface ChildArguments {
  readonly role: string;
  readonly name: string;
  /** Absent if processes share the broker's user id. */
  readonly user?: ChildUser | undefined;
  readonly needsNetwork?: true;
}

type PermissionScope =
  'fs' | 'fs.read' | 'fs.write' | 'child' | 'worker' | 'net' | 'addon' | 'wasi' | 'inspector';

const PIPE_DESCRIPTOR = 3;
const LIFELINE_DESCRIPTOR = 4;

/** Parses the JSON that the parent passes in argv[2]. Throws if it is missing or malformed. */
export function readChildArguments(): ChildArguments {
  const text = process.argv[2];
  if (text === undefined) throw new Error('this program is started by the broker');
  const parsed: unknown = JSON.parse(text);
  if (typeof parsed !== 'object' || parsed === null) throw new Error('argument is not an object');
  const { role, name, user, needsNetwork } = parsed as Record<string, unknown>;
  if (typeof role !== 'string' || typeof name !== 'string') throw new Error('argument lacks role or name');
  return {
    role,
    name,
    ...(user !== undefined && { user: readUser(user) }),
    ...(needsNetwork === true && { needsNetwork }),
  };
}

function readUser(value: unknown): ChildUser {
  const { uid, gid, groups } = (value ?? {}) as Record<string, unknown>;
  if (!isId(uid) || !isId(gid) || !Array.isArray(groups) || !groups.every(isId)) {
    throw new Error('argument has a malformed user');
  }
  return { uid, gid, groups };
}

/** Rejects 0, because switching to root drops nothing. */
function isId(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) > 0;
}

interface ConnectOptions extends FrameHandlers {
  /** Set by a role that connects or listens later. A listener drops `net` itself once it listens. */
  readonly keepsNetwork?: boolean;
}

/**
 * Opens the channel, and drops the `net` permission before the first frame can arrive. Call it after loading and after
 * `startLifeline`, which needs that permission too. When the channel closes, `closed` runs and the process exits.
 */
export function connectToParent({ keepsNetwork, ...handlers }: ConnectOptions): FrameChannel {
  collectAfterLoading();
  const socket = new Socket({ fd: PIPE_DESCRIPTOR, readable: true, writable: true });
  if (!keepsNetwork) dropPermissions(['net']);
  return new FrameChannel(socket, {
    frame: (type, id, payload) => handlers.frame(type, id, payload),
    closed: (error: FrameError | undefined) => {
      handlers.closed(error);
      process.exit(error === undefined ? 0 : 1);
    },
  });
}

/** The longest time that `runUninterrupted` keeps a process alive after its parent has died. */
export const MAX_ORPHAN_MS = 30_000;
/** Holds 1 while `runUninterrupted` runs. Shared with the lifeline thread. */
const outliving = new Int32Array(new SharedArrayBuffer(4));

/** If the parent dies during the synchronous `call`, this process is killed only after it. */
export function runUninterrupted(call: () => void): void {
  Atomics.store(outliving, 0, 1);
  try {
    call();
  } finally {
    Atomics.store(outliving, 0, 0);
    Atomics.notify(outliving, 0);
  }
}

// Runs in its own thread, because a PKCS#11 module can block the main event loop forever.
const LIFELINE_SOURCE = `
const { Socket } = require('node:net');
const { parentPort, workerData } = require('node:worker_threads');
const die = () => {
  Atomics.wait(workerData, 0, 1, ${MAX_ORPHAN_MS});
  process.kill(process.pid, 'SIGKILL');
};
const socket = new Socket({ fd: ${LIFELINE_DESCRIPTOR}, readable: true, writable: false });
socket.on('end', die).on('error', die).on('close', die).resume();
parentPort.postMessage('watching');
`;

/** Starts a thread that sends SIGKILL when descriptor 4 closes, even if the main thread is blocked in native code. */
export async function startLifeline(): Promise<void> {
  const thread = new Worker(LIFELINE_SOURCE, {
    eval: true,
    workerData: outliving,
    env: {},
    execArgv: [],
    resourceLimits: { maxOldGenerationSizeMb: 8, maxYoungGenerationSizeMb: 1 },
  });
  await once(thread, 'message');
  // The process must not outlive its lifeline thread.
  thread.on('exit', () => process.kill(process.pid, 'SIGKILL'));
  thread.unref();
}

/** Permanently switches to `user`, if set. Throws if any of the old user or group ids remains. */
export function dropPrivileges(user: ChildUser | undefined): void {
  if (user === undefined) return;
  if (process.setgroups === undefined || process.setgid === undefined || process.setuid === undefined) {
    throw new Error('this system cannot change the user of a process');
  }
  process.setgroups([...user.groups]);
  process.setgid(user.gid);
  process.setuid(user.uid);
  const groups = new Set([user.gid, ...user.groups]);
  const left = process.getgroups?.().find((group) => !groups.has(group));
  if (
    process.getuid?.() !== user.uid ||
    process.geteuid?.() !== user.uid ||
    process.getgid?.() !== user.gid ||
    process.getegid?.() !== user.gid ||
    left !== undefined
  ) {
    throw new Error('the process still has a user or group id that it should have dropped');
  }
}

/** Permanently drops permissions. Throws if the process does not run under Node's permission model. */
export function dropPermissions(scopes: readonly PermissionScope[]): void {
  // The type says always present; at run time it is there under --permission only.
  const permission = process.permission as typeof process.permission | undefined;
  if (permission === undefined) throw new Error('the process does not run under the permission model');
  for (const scope of scopes) {
    permission.drop(scope);
    if (permission.has(scope)) throw new Error(`permission ${scope} could not be dropped`);
  }
}
