/** How a token's worker process is started, and the first message that it gets. */

import type { TokenConfig } from '../adapter.ts';
import type { ChildSpec } from '../processes/child-process.ts';
import type { ChildUser } from '../processes/child-side.ts';
import { entryUrl, treeRoot, workerFlags } from '../processes/isolation.ts';
import { MALLOC_THRESHOLDS } from '../processes/modest-memory.ts';
import type { WorkerStart } from '../protocol/worker-frames.ts';
import type { PinSource } from './pin-source.ts';

/** A worker keeps little, and V8 would let its old generation grow fourfold between collections (bench/memory.md). */
const HEAP_FLAGS = ['--max-semi-space-size=2', '--initial-old-space-size=12', '--heap-growing-percent=60'];

/** Of a worker that is to change the PIN. */
export interface PinOrder {
  readonly next: PinSource;
  readonly receipt: string;
}

/**
 * What a token's worker process is started with, and the first thing it is told. Decided by the configuration alone,
 * so it is the same for every worker of that token. Owns nothing.
 */
export function workerSpec(
  config: TokenConfig,
  pin: PinSource,
  user: ChildUser | undefined,
  root: string = treeRoot(),
  order?: PinOrder,
): ChildSpec {
  const files = {
    module: config.module,
    pinFile: pin.file,
    nextPinFile: order?.next.file,
    receipt: order?.receipt,
  };
  return {
    role: 'token-worker',
    name: config.name,
    entry: entryUrl('hsm-adapters/pkcs11/worker/worker', root),
    flags: [...workerFlags(root, files), ...HEAP_FLAGS],
    env: workerEnvironment(config),
    cwd: config.directory,
    user,
    wireDescriptor5: pin.wire,
    wireDescriptor6: order?.next.wire,
  };
}

/** The payload of Start. `known`: the serial that the label stands for, as far as that is known. */
export function startMessage(
  config: TokenConfig,
  pin: PinSource,
  known: string | undefined,
  order?: PinOrder,
): Buffer {
  const { name, module, profile, serial, label, sessions } = config;
  const start: WorkerStart = {
    token: name,
    module,
    profile,
    ...(label === undefined ? { serial } : { label, known }),
    pin: pin.start,
    sessions,
    change: order && {
      next: order.next.wire === undefined ? order.next.start : { descriptor: 6 },
      receipt: order.receipt,
    },
  };
  return Buffer.from(JSON.stringify(start));
}

/**
 * The module's own variables and nothing else: none that makes Node or the dynamic linker run other code. One
 * thread for each session, and one that is free.
 */
function workerEnvironment(config: TokenConfig): Record<string, string> {
  for (const name of Object.keys(config.environment)) {
    if (/^(NODE_|LD_|UV_|OPENSSL_CONF$)/i.test(name)) {
      throw new Error(`token \`${config.name}\`: \`${name}\` may not be set for a token worker`);
    }
  }
  // An arena for each thread that calls the module would keep what the busiest moment of each has freed.
  return {
    MALLOC_ARENA_MAX: '2',
    ...MALLOC_THRESHOLDS,
    ...config.environment,
    UV_THREADPOOL_SIZE: String(Math.min(1024, config.sessions + 1)),
  };
}
