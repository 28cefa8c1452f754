/**
 * A warm process: runs the build's `lastmile serve` for one instance after another, so that its code is loaded once.
 *
 * A run ends when a process would exit, with an empty event loop. If the broker failed, or left a descriptor, thread or
 * child behind, this process really exits. Otherwise it drops the broker's timers and listeners, and tells the pool.
 */

import { createHook } from 'node:async_hooks';
import { type EventEmitter, once } from 'node:events';
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { writeLogInBackground } from '../../../broker/common/fs/background-output.ts';

/** Bounds the memory that finished brokers retain. */
const MAX_RUNS = 25;
const [, , program = ''] = process.argv;
/** The broker deletes some variables once it has read them. */
const environment = { ...process.env };

/** Ignores what Node opens once, on first use, and the program, which each broker holds open until its process exits. */
function describeDescriptor(descriptor: string): string[] {
  const path = `/proc/self/fd/${descriptor}`;
  if (!existsSync(path)) return [];
  const target = readlinkSync(path);
  if (target === '/dev/null' || target === program) return [];
  if (target !== 'anon_inode:inotify') return [`${descriptor} ${target}`];
  return readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8').match(/^inotify .*/gm) ?? [];
}

/** Lists the child processes, file watchers and open descriptors, which include those of each thread's event loop. */
function resources(): Set<string> {
  const children = readFileSync(`/proc/self/task/${process.pid}/children`, 'utf8').match(/\d+/g) ?? [];
  return new Set([...children, ...readdirSync('/proc/self/fd').flatMap(describeDescriptor)]);
}

/** Returns a function that removes the listeners added from now on. */
function trackListeners(emitter: EventEmitter): () => void {
  const before = new Map(emitter.eventNames().map((name) => [name, emitter.listeners(name)]));
  return () => {
    for (const name of emitter.eventNames()) {
      const added = emitter.listeners(name).filter((listener) => !before.get(name)?.includes(listener));
      for (const listener of added) emitter.off(name, listener);
    }
  };
}

/** Returns a function that cancels the timers set from now on. */
function trackTimers(): () => void {
  const timers: WeakRef<NodeJS.Timeout>[] = [];
  const hook = createHook({
    trackPromises: false,
    init(_id, type, _trigger, resource) {
      if (type === 'Timeout') timers.push(new WeakRef(resource as NodeJS.Timeout));
    },
  }).enable();
  return () => {
    hook.disable();
    for (const timer of timers) clearTimeout(timer.deref());
  };
}

async function serve(args: readonly string[], run: number): Promise<void> {
  using undo = new DisposableStack();
  undo.defer(trackTimers());
  for (const emitter of [process, process.stdout, process.stderr]) undo.defer(trackListeners(emitter));
  undo.adopt(process.umask(), process.umask);
  const startedAt = performance.now();
  // The broker tells its own audit entries from earlier ones by this.
  process.uptime = () => (performance.now() - startedAt) / 1000;
  process.argv = [process.execPath, program, ...args];
  Object.assign(process.env, environment);
  process.channel?.unref();
  // The build's entry point imports this module. With a new query, Node evaluates it again.
  await import(new URL(run === 1 ? '' : `bundle/main.js?${run}`, pathToFileURL(program)).href);
  await once(process, 'beforeExit');
  process.channel?.ref();
}

process.on('disconnect', () => process.exit(1));
// The log's thread lasts as long as its process, so all brokers share this one.
writeLogInBackground('%n lines were dropped\n');
const [logThread] = await once(process, 'worker');
await once(logThread, 'online');
const atStart = resources();
for (let run = 1; ; run++) {
  const [args] = await once(process, 'message');
  await serve(args, run);
  if (process.exitCode !== 0) break;
  if (!resources().isSubsetOf(atStart)) break;
  if (run === MAX_RUNS) break;
  process.exitCode = undefined;
  process.send?.('stopped');
}
process.exit();
