/** Builds a token worker's process settings and its Start message. */

import type { TokenConfig, UsageApi } from '../adapter.ts';
import type { ChildSpec } from '../processes/child-process.ts';
import type { ChildUser } from '../processes/child-side.ts';
import { entryUrl, treeRoot, workerFlags } from '../processes/isolation.ts';
import { KEEP_HEAP_WHEN_IDLE, MALLOC_THRESHOLDS } from '../processes/memory-tuning.ts';
import type { WorkerStart } from '../protocol/worker-frames.ts';
import type { PinSource } from './pin-source.ts';

/** A worker has little live data. By default V8 would let its old generation grow fourfold between collections. */
const HEAP_FLAGS = [
  '--max-semi-space-size=2',
  '--initial-old-space-size=12',
  '--heap-growing-percent=60',
  KEEP_HEAP_WHEN_IDLE,
];

export interface PinChangeOptions {
  readonly next: PinSource;
  readonly receipt: string;
}

/**
 * The worker reads optional attributes of every key, and some modules print a line for each that is absent or sensitive.
 * libkmsp11 gives the code in hex, and tpm2-pkcs11 has its own wording.
 */
const MISSING_ATTRIBUTE =
  /^(?=.*C_GetAttributeValue).*(returning 0x1[12] |CKR_ATTRIBUTE_(TYPE_INVALID|SENSITIVE))|Invalid Attribute for tid/;

/** Depends only on the configuration, so the result is the same for every restart. */
export function workerSpec(
  config: TokenConfig,
  pin: PinSource,
  user: ChildUser | undefined,
  root: string = treeRoot(),
  order?: PinChangeOptions,
): ChildSpec {
  const usageApi = usageApiOf(config, order);
  const files = {
    module: config.module,
    moduleConfig: usageApi?.moduleConfig,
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
    ...(usageApi && { needsNetwork: true }),
    wireDescriptor5: pin.wire,
    wireDescriptor6: order?.next.wire,
    logOnce: MISSING_ATTRIBUTE,
  };
}

/** Returns the payload of Start. `known` is the serial pinned to the label, if any. */
export function startMessage(
  config: TokenConfig,
  pin: PinSource,
  known: string | undefined,
  order?: PinChangeOptions,
): Buffer {
  const { name, module, profile, overrides, serial, label, sessions } = config;
  const start: WorkerStart = {
    token: name,
    module,
    profile,
    overrides,
    ...(label === undefined ? { serial } : { label, known }),
    pin: pin.start,
    role: config.role,
    sessions,
    usageApi: usageApiOf(config, order),
    change: order && changeOf(order),
  };
  return Buffer.from(JSON.stringify(start));
}

/** The worker of a PIN change reads no counters, because its PIN becomes wrong. */
export function usageApiOf(config: TokenConfig, order: PinChangeOptions | undefined): UsageApi | undefined {
  return order === undefined ? config.usageApi : undefined;
}

function changeOf({ next, receipt }: PinChangeOptions): WorkerStart['change'] {
  if (next.start === 'none') return undefined;
  return { next: next.wire === undefined ? next.start : { descriptor: 6 }, receipt };
}

/** Rejects variables that could load other code. */
function workerEnvironment(config: TokenConfig): Record<string, string> {
  for (const name of Object.keys(config.environment)) {
    if (/^(NODE_|LD_|UV_|OPENSSL_CONF$)/i.test(name)) {
      throw new Error(`token \`${config.name}\`: \`${name}\` may not be set for a token worker`);
    }
  }
  // With one malloc arena per thread, each arena would retain the memory of its peak load.
  return {
    MALLOC_ARENA_MAX: '2',
    ...MALLOC_THRESHOLDS,
    ...config.environment,
    UV_THREADPOOL_SIZE: String(threadsFor(config.sessions)),
  };
}

/**
 * One thread for each session, one for administration and one for probes. `sessions: 1` is the setting for a module
 * that is not thread-safe, so all its calls share one thread.
 */
function threadsFor(sessions: number): number {
  return sessions === 1 ? 1 : Math.min(1024, sessions + 2);
}
