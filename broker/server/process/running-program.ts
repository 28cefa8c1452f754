/** Describes the running program for the runtime manifest. */

import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { VERSION } from '../../common/telemetry/version.ts';

const THREAD = new URL(
  import.meta.url.endsWith('.ts') ? './digest-thread.ts' : './digest-thread.js',
  import.meta.url,
);

let described: Promise<Record<string, string>> | undefined;

/** The first call hashes every build file and the Node binary, on another thread. After a failure, the next call tries again. */
export function describeProgram(): Promise<Record<string, string>> {
  if (described !== undefined) return described;
  described = describe();
  described.catch(() => {
    described = undefined;
  });
  return described;
}

async function describe(): Promise<Record<string, string>> {
  const thread = new Worker(THREAD, { name: 'digests', env: {}, execArgv: [], workerData: treeRoot() });
  const [[digests]] = await Promise.all([once(thread, 'message'), once(thread, 'exit')]);
  return { version: VERSION, node: process.version, ...digests };
}
