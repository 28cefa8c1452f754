/** Loads a policy without blocking requests, by parsing it in a worker thread and compiling it in slices. */

import { deserialize } from 'node:v8';
import { Worker } from 'node:worker_threads';
import { compileLoadedPolicy, policySetOf } from '../../../policy/decide/compile.ts';
import { RuleTable } from '../../../policy/decide/rule-table.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import type { GainsByReader } from '../../../policy/diff/gains.ts';
import type { WeakenedQuorum } from '../../../policy/diff/weakened-quorums.ts';
import { RuleCompactor } from '../../../policy/load/compact-rules.ts';
import type { CountHistory } from '../../../policy/load/counts.ts';
import { type LoadedPolicy, loadPolicy, type PolicyOptions } from '../../../policy/load/load.ts';
import type { LoadedRule } from '../../../policy/load/load-rule.ts';
import { SerialWork } from '../../base/serial-work.ts';
import type { PerTokenKeys } from '../../keys/public-keys.ts';
import type { introducedTerms } from '../../state/capabilities/members.ts';
import { type WithFirstFindings, withFirstFindings } from './first-findings.ts';
import { policyHash } from './history.ts';
import { inSlices } from './in-slices.ts';
import { NO_OVERLAPS, type OverlapMark, withOverlaps } from './overlap-mark.ts';

export interface PolicyToRead {
  readonly bytes: Uint8Array;
  readonly options: PolicyOptions;
  /** The policy being replaced. Its findings are tolerated, and the differences are relative to it. */
  readonly before: Uint8Array | undefined;
  /** The mark of the activation of `before`. */
  readonly lastingOverlaps?: OverlapMark;
  /** True if a running member of the cluster would serve every overlap, so that the others must too. */
  readonly keepsOverlaps?: boolean;
  readonly skipsDiff?: boolean;
  /** Tenants' rules whose overlaps last in `before`. Each overlap that the change ends becomes a warning. */
  readonly warnsOfOverlaps?: ReadonlySet<string> | undefined;
  /** True for the policy that was active until a recovery lost its text. Its own findings are tolerated. */
  readonly wasActive?: boolean;
  /** True after a recovery, which may have lost its activation. Findings that it can have got since are tolerated. */
  readonly mayHaveBeenActive?: boolean;
  /** Keys that have different material on each of their tokens. */
  readonly several?: readonly PerTokenKeys[] | undefined;
  readonly asksForGain?: boolean;
  /** Policies that preceded `before`, and from which `bytes` may have been made. */
  readonly staleOrigins?: readonly Uint8Array[];
}

export interface PolicyReadResult extends WithFirstFindings {
  /** True if the previous policy could be parsed, so that `differences` describes the change. */
  readonly isCompared: boolean;
  /** Human-readable lines. Empty if there is no previous policy. */
  readonly differences: readonly string[];
  /** The same, as the two parts of a request's text. Set if `isCompared` and the change needs votes. */
  readonly forApprovers?: { readonly summary: string; readonly edit: string };
  /** True if `differences` names nothing outside one tenant's file. */
  readonly isWithinOneTenant?: boolean;
  /** True if the policy undoes the change from one of `staleOrigins` to `before`. Only set with `skipsDiff`. */
  readonly isOutdated?: boolean;
  readonly voidWarning?: string;
  /** The mark to activate the policy with. It is `loaded.lasting`. */
  readonly lastingOverlaps?: OverlapMark;
  /** The first overlaps that the change ends. */
  readonly overlapWarning?: string | undefined;
  /** The first counts that the change starts afresh. */
  readonly afreshWarning?: string | undefined;
  /** What `CountKeeper` must store before the change is committed. Set if `isCompared`. */
  readonly counts?: CountHistory | undefined;
  /** Terms that older releases cannot load, and that the previous policy lacks. Set if `isCompared`. */
  readonly introduced?: ReturnType<typeof introducedTerms>;
  /** Set if `isCompared`. */
  readonly gains?: GainsByReader;
  /** Set if `isCompared`. Empty under `governance`, whose votes replace theirs. */
  readonly weakened?: readonly WeakenedQuorum[] | undefined;
  /** Access that the change may grant. With `asksForGain` and `isCompared`, its absence proves that there is none. */
  readonly possibleGain?: string;
}

/** Rules are packed separately because a message is deserialised synchronously: 250 ms for 10,000 rules. */
export interface PackedReadResult {
  /** The result without its rules. */
  readonly reading: PolicyReadResult;
  /** Batches of rules from `v8.serialize`, concatenated because hundreds of buffers are slow to receive. */
  readonly pieces: Uint8Array;
  /** The byte length of each batch, in order. */
  readonly lengths: readonly number[];
}

/** Uses this file's own extension, so that it works both from source and from a build. */
const ENTRY = new URL(
  import.meta.url.endsWith('.ts') ? './reader-thread.ts' : './reader-thread.js',
  import.meta.url,
);
const MAX_HEAP_MIB = 2048;
/** Parsing allocates short-lived objects that total many times the size of the text. */
const YOUNG_HEAP_MIB = 192;
const TIMEOUT_MS = 60_000;
/** Up to this size, parsing inline is faster than starting a thread. */
const MAX_INLINE_BYTES = 8 * 1024;
const BYTES_IN_COPY = 64 * 1024;

/**
 * Parses in a worker thread, because 10,000 rules take a second or two. The caller compiles the conditions.
 * @throws Error if the thread exits without a result, for example when it runs out of memory
 */
export async function readPolicy(policy: PolicyToRead): Promise<PolicyReadResult> {
  const { reading, pieces, lengths } = await runReaderThread(policy);
  const rules: LoadedRule[] = [];
  // Serialisation gave each batch its own copy of shared values, so deduplicate them again.
  const compactor = new RuleCompactor();
  let end = 0;
  await inSlices(lengths, (length) => {
    const piece = pieces.subarray(end, end + length);
    end += length;
    for (const rule of deserialize(piece) as LoadedRule[]) rules.push(compactor.compact(rule));
  });
  return { ...reading, loaded: { ...reading.loaded, rules } };
}

/** Like `compileLoadedPolicy`, but yields so that requests are still served. @throws PolicyError */
export async function compileInSlices(loaded: LoadedPolicy, hash: string): Promise<PolicySet> {
  const table = new RuleTable(hash);
  await inSlices(loaded.rules, (rule) => table.add(rule));
  return policySetOf(loaded, table);
}

/** Compiles a policy that another broker has already accepted, as quickly as possible. @throws PolicyError */
export async function compileWhileServing(
  bytes: Uint8Array,
  names: Pick<PolicyOptions, 'file' | 'administrators' | 'trustDomain'>,
  { lastingOverlaps }: { readonly lastingOverlaps?: OverlapMark } = { lastingOverlaps: NO_OVERLAPS },
): Promise<WithFirstFindings & { readonly policy: PolicySet }> {
  const options = { ...names, now: Date.now(), isInForce: true };
  if (bytes.length <= MAX_INLINE_BYTES) {
    const first = withFirstFindings(withOverlaps(loadPolicy(bytes, options), lastingOverlaps));
    return { ...first, policy: compileLoadedPolicy(first.loaded, policyHash(bytes)) };
  }
  const reading = await readPolicy({ bytes, options, before: undefined });
  const loaded = withOverlaps(reading.loaded, lastingOverlaps);
  return { ...reading, loaded, policy: await compileInSlices(loaded, policyHash(bytes)) };
}

/** Returns a lookup of policies by hash. Past ones are compiled one at a time, because each can need a large thread. */
export function storedPolicies(
  active: { readonly current: PolicySet },
  store: { read(hash: string): Promise<Uint8Array | undefined> },
): (hash: string) => Promise<PolicySet | undefined> {
  const queue = new SerialWork();
  return async (hash) => {
    if (hash === active.current.hash) return active.current;
    return await queue.enqueue(async () => {
      const bytes = await store.read(hash);
      return bytes && (await compileWhileServing(bytes, {})).policy;
    });
  };
}

/** Makes a transferable copy for the thread. `Worker` would copy megabytes in one blocking step. */
async function copyInSlices(bytes: Uint8Array): Promise<Uint8Array<ArrayBuffer>> {
  const copy = new Uint8Array(bytes.length);
  const starts = Array.from({ length: Math.ceil(bytes.length / BYTES_IN_COPY) }, (_, i) => i * BYTES_IN_COPY);
  await inSlices(starts, (start) => copy.set(bytes.subarray(start, start + BYTES_IN_COPY), start));
  return copy;
}

async function runReaderThread(policy: PolicyToRead): Promise<PackedReadResult> {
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
  const answer = Promise.withResolvers<PackedReadResult>();
  worker.once('message', answer.resolve);
  worker.once('messageerror', answer.reject);
  worker.once('error', answer.reject);
  worker.once('exit', (code) =>
    answer.reject(new Error(`the policy reader thread exited with code ${code}`)),
  );
  const tooLate = setTimeout(
    () => answer.reject(new Error(`the policy was not read within ${TIMEOUT_MS / 1000} s`)),
    TIMEOUT_MS,
  );
  try {
    return await answer.promise;
  } finally {
    clearTimeout(tooLate);
    await worker.terminate();
  }
}
