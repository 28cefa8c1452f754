/**
 * Remembers the costly checks that the proofs of one release share, under one trust file.
 *
 * Each result is found by all the inputs of its check, so a proof that differs in any of them is checked anew.
 */

import { LRUCache } from 'lru-cache';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { quorumOfRule } from '../../../policy/decide/rule-quorum.ts';
import type { HistoricalPolicy, ProvenEntry } from '../../approvals/audit/logged-use.ts';
import { type VerifiedVote, verifyVote } from '../../approvals/signatures/vote-signature.ts';
import { membersOf } from '../../audit/tlog/bundle/references.ts';
import type { TreeHead } from '../../audit/tlog/checkpoint.ts';
import { leafHash } from '../../audit/tlog/hash.ts';
import { parseTlogProof, requireInclusion, signedHeadOf } from '../../audit/tlog/tlog-proof.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import type { LoggedEntry } from './proof-file.ts';
import type { Trust } from './trust-file.ts';

export interface EntryOfLog extends ProvenEntry {
  readonly origin: string;
}

interface EncodedList {
  readonly text: string;
  readonly bytes: Buffer;
  readonly sha256: string;
}

const LIMITS = { max: 64 };

export class GateCache {
  readonly #trust: Trust;
  /** `ProofReader` returns the same objects for the same bytes. */
  readonly #entries = new WeakMap<LoggedEntry, EntryOfLog>();
  readonly #heads = new LRUCache<string, TreeHead>(LIMITS);
  readonly #votes = new LRUCache<string, VerifiedVote>(LIMITS);
  readonly #policies = new LRUCache<string, HistoricalPolicy>(LIMITS);
  #list: EncodedList | undefined;

  constructor(trust: Trust) {
    this.#trust = trust;
  }

  /** Verifies the entry's receipt. @throws TlogError, or SyntaxError if the entry is not JSON */
  provenEntry(logged: LoggedEntry): EntryOfLog {
    return this.#entries.getOrInsertComputed(logged, ({ entry, receipt }) => {
      const inclusion = parseTlogProof(receipt);
      const signed = `${inclusion.extra?.toBase64() ?? ''}\n${inclusion.checkpoint}`;
      const head = cached(this.#heads, signed, () => signedHeadOf(inclusion, this.#trust.logKeys));
      requireInclusion(inclusion, leafHash(Buffer.from(entry)), head);
      return { origin: head.origin, leafIndex: inclusion.leafIndex, entry: membersOf(JSON.parse(entry)) };
    });
  }

  /** Returns the same bytes for the same list, which `parseManifest` then neither hashes nor parses again. */
  list(text: string): EncodedList {
    if (this.#list?.text === text) return this.#list;
    const bytes = Buffer.from(text);
    this.#list = { text, bytes, sha256: sha256Text(bytes) };
    return this.#list;
  }

  readonly verifyVote: typeof verifyVote = async (...inputs) => {
    const name = JSON.stringify(inputs);
    const verified = this.#votes.get(name) ?? (await verifyVote(...inputs));
    if (verified !== undefined) this.#votes.set(name, verified);
    return verified;
  };

  /** Returns the trust file's policy, in place of the one with this hash. */
  policyAs(hash: string): HistoricalPolicy {
    const { policy } = this.#trust;
    return cached(this.#policies, hash, () => ({
      policy: compileLoadedPolicy(policy, hash),
      quorumOf: (rule) => quorumOfRule(policy, rule),
    }));
  }
}

function cached<T extends object>(cache: LRUCache<string, T>, name: string, compute: () => T): T {
  const value = cache.get(name) ?? compute();
  cache.set(name, value);
  return value;
}
