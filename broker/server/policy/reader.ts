/** Takes up a policy while the broker serves: it is read in a thread of its own, and compiled in slices. */

import { deserialize } from 'node:v8';
import { Worker } from 'node:worker_threads';
import { compileLoadedPolicy, policySetOf } from '../../../policy/decide/compile.ts';
import { RuleTable } from '../../../policy/decide/rule-table.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { RuleCompactor } from '../../../policy/load/compact-rules.ts';
import { type LoadedPolicy, loadPolicy, type PolicyOptions } from '../../../policy/load/load.ts';
import type { LoadedRule } from '../../../policy/load/load-rule.ts';
import type { SeveralKeys } from '../../keys/public-keys.ts';
import { policyHash } from './history.ts';
import { inSlices } from './in-slices.ts';

export interface PolicyToRead {
  readonly bytes: Uint8Array;
  readonly options: PolicyOptions;
  /** The policy that it is to replace, for the differences. */
  readonly before: Uint8Array | undefined;
  /** Keys that are another on each of their tokens. */
  readonly several?: readonly SeveralKeys[] | undefined;
  /** Whether to look for `possibleGain`. */
  readonly asksForGain?: boolean;
}

export interface PolicyReading {
  readonly loaded: LoadedPolicy;
  /** The policy before could be read: `differences` are all there are. */
  readonly isCompared: boolean;
  /** Lines for people; empty without a policy before. */
  readonly differences: readonly string[];
  /** Where it was asked for and `isCompared`: by what somebody may gain, in words; absent: it is proven that nobody does. */
  readonly possibleGain?: string;
}

/** What the thread answers. A message is unpacked in one go, which of ten thousand rules takes a quarter of a second. */
export interface PackedReading {
  /** Without rules. */
  readonly reading: PolicyReading;
  /** Lists of a few rules each, as `v8.serialize` writes them, in one buffer: hundreds take long to receive. */
  readonly pieces: Uint8Array;
  /** Of each piece, in their order. */
  readonly lengths: readonly number[];
}

/** Started from source or from a build, with the extension that this very file has. */
const ENTRY = new URL(
  import.meta.url.endsWith('.ts') ? './reader-thread.ts' : './reader-thread.js',
  import.meta.url,
);
const MAX_HEAP_MIB = 2048;
/** Parsing makes a tree of short-lived objects many times the size of the text. */
const YOUNG_HEAP_MIB = 192;
const LIMIT_MS = 60_000;
/** So much is read in less time than a thread takes to start. */
const MAX_BYTES_IN_ONE_GO = 8 * 1024;
const BYTES_IN_COPY = 64 * 1024;

/**
 * Reads a policy in a thread of its own: ten thousand rules take a second or two, in which the broker goes on signing. What
 * comes back is plain data; conditions are compiled from it by whoever decides.
 *
 * @throws Error when the thread ended without an answer, as for lack of memory
 */
export async function readPolicy(policy: PolicyToRead): Promise<PolicyReading> {
  const { reading, pieces, lengths } = await askThread(policy);
  const rules: LoadedRule[] = [];
  // What rules had in common, each piece has a copy of.
  const compactor = new RuleCompactor();
  let end = 0;
  await inSlices(lengths, (length) => {
    const piece = pieces.subarray(end, end + length);
    end += length;
    for (const rule of deserialize(piece) as LoadedRule[]) rules.push(compactor.compact(rule));
  });
  return { ...reading, loaded: { ...reading.loaded, rules } };
}

/** `compileLoadedPolicy`, while another policy goes on deciding. @throws PolicyError */
export async function compileInSlices(loaded: LoadedPolicy, hash: string): Promise<PolicySet> {
  const table = new RuleTable(hash);
  await inSlices(loaded.rules, (rule) => table.add(rule));
  return policySetOf(loaded, table);
}

/** A policy that another broker has taken up, as soon as can be. @throws PolicyError */
export async function compileWhileServing(
  bytes: Uint8Array,
  names: Pick<PolicyOptions, 'file' | 'administrators' | 'trustDomain'>,
): Promise<{ readonly loaded: LoadedPolicy; readonly policy: PolicySet }> {
  const options = { ...names, isInForce: true };
  if (bytes.length <= MAX_BYTES_IN_ONE_GO) {
    const loaded = loadPolicy(bytes, options);
    return { loaded, policy: compileLoadedPolicy(loaded, policyHash(bytes)) };
  }
  const { loaded } = await readPolicy({ bytes, options, before: undefined });
  return { loaded, policy: await compileInSlices(loaded, policyHash(bytes)) };
}

/** For the thread to keep. Left to `Worker`, megabytes are copied in one go. */
async function copyInSlices(bytes: Uint8Array): Promise<Uint8Array<ArrayBuffer>> {
  const copy = new Uint8Array(bytes.length);
  const starts = Array.from({ length: Math.ceil(bytes.length / BYTES_IN_COPY) }, (_, i) => i * BYTES_IN_COPY);
  await inSlices(starts, (start) => copy.set(bytes.subarray(start, start + BYTES_IN_COPY), start));
  return copy;
}

async function askThread(policy: PolicyToRead): Promise<PackedReading> {
  const bytes = await copyInSlices(policy.bytes);
  const before = policy.before && (await copyInSlices(policy.before));
  const worker = new Worker(ENTRY, {
    name: 'policy-reader',
    env: {},
    execArgv: [],
    workerData: { ...policy, bytes, before } satisfies PolicyToRead,
    transferList: before === undefined ? [bytes.buffer] : [bytes.buffer, before.buffer],
    resourceLimits: { maxOldGenerationSizeMb: MAX_HEAP_MIB, maxYoungGenerationSizeMb: YOUNG_HEAP_MIB },
  });
  const answer = Promise.withResolvers<PackedReading>();
  worker.once('message', answer.resolve);
  worker.once('messageerror', answer.reject);
  worker.once('error', answer.reject);
  worker.once('exit', (code) =>
    answer.reject(new Error(`the thread that reads the policy ended with ${code}`)),
  );
  const tooLate = setTimeout(
    () => answer.reject(new Error(`the policy was not read within ${LIMIT_MS / 1000} s`)),
    LIMIT_MS,
  );
  try {
    return await answer.promise;
  } finally {
    clearTimeout(tooLate);
    await worker.terminate();
  }
}
