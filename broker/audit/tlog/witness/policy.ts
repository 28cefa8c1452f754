/** Parses witness policies (c2sp.org/tlog-policy), which list logs and witnesses and define the quorum. */

import { equalHashes, TlogError } from '../hash.ts';
import { parseCosignatureKey, parseVerifierKey, type VerifierKey } from '../note.ts';

export interface Witness {
  /** The name within the policy. Cosignatures carry the key's name instead. */
  readonly name: string;
  readonly key: VerifierKey;
  /** The submission prefix (c2sp.org/tlog-witness). Verifiers do not need it. */
  readonly url: string | undefined;
}

/** A witness, or a group that is satisfied when `threshold` of its members are. */
export type Quorum = Witness | { readonly threshold: number; readonly members: readonly Quorum[] };

export interface WitnessPolicy {
  /** The verifier keys from the `log` lines. May be empty. */
  readonly logs: readonly string[];
  readonly witnesses: readonly Witness[];
  /** Undefined for `quorum none`. */
  readonly quorum: Quorum | undefined;
}

export const MAX_WITNESS_POLICY_BYTES = 65_536;
/** The number that the specification asks implementations to support. */
const MAX_WITNESSES = 32;

/** @throws TlogError that includes the line number */
export function parseWitnessPolicy(text: string): WitnessPolicy {
  if (Buffer.byteLength(text) > MAX_WITNESS_POLICY_BYTES) throw new TlogError('it is larger than 64 KiB');
  const lines = new PolicyLines();
  for (const [index, line] of text.split('\n').entries()) {
    try {
      lines.add(line);
    } catch (cause) {
      if (!(cause instanceof TlogError)) throw cause;
      throw new TlogError(`line ${index + 1}: ${cause.message}`, { cause });
    }
  }
  return lines.policy();
}

class PolicyLines {
  readonly #logs: string[] = [];
  readonly #witnesses: Witness[] = [];
  readonly #named = new Map<string, Quorum>();
  readonly #members = new Set<string>();
  #quorum: Quorum | 'none' | undefined;

  add(line: string): void {
    if (/[^\P{Cc}\t]/u.test(line)) throw new TlogError('a control character, such as a carriage return');
    const [keyword = '#', ...items] = line.split(/[ \t]+/).filter((item) => item !== '');
    if (keyword === 'log') this.#addLog(items);
    else if (keyword === 'witness') this.#addWitness(items);
    else if (keyword === 'group') this.#addGroup(items);
    else if (keyword === 'quorum') this.#setQuorum(items);
    else if (!keyword.startsWith('#')) throw new TlogError('expected log, witness, group or quorum');
  }

  policy(): WitnessPolicy {
    if (this.#quorum === undefined) throw new TlogError('it has no quorum line');
    return {
      logs: this.#logs,
      witnesses: this.#witnesses,
      quorum: this.#quorum === 'none' ? undefined : this.#quorum,
    };
  }

  #addLog([vkey, ...rest]: readonly string[]): void {
    if (vkey === undefined || rest.length > 1) throw new TlogError('expected log VKEY [URL]');
    const { publicKey } = parseVerifierKey(vkey);
    if (this.#logs.some((other) => equalHashes(parseVerifierKey(other).publicKey, publicKey)))
      throw new TlogError('another log has the same public key');
    this.#logs.push(vkey);
  }

  #addWitness([name, vkey, url, ...rest]: readonly string[]): void {
    if (name === undefined || vkey === undefined || rest.length > 0)
      throw new TlogError('expected witness NAME VKEY [URL]');
    const witness = { name, key: parseCosignatureKey(vkey), url };
    // A cosignature does not cover its key's name, so one key under two names would count twice.
    if (this.#witnesses.some(({ key }) => equalHashes(key.publicKey, witness.key.publicKey)))
      throw new TlogError('another witness has the same public key');
    if (this.#witnesses.length === MAX_WITNESSES) throw new TlogError(`more than ${MAX_WITNESSES} witnesses`);
    this.#define(name, witness);
    this.#witnesses.push(witness);
  }

  #addGroup([name, count, ...names]: readonly string[]): void {
    if (name === undefined || !/^(any|all|[0-9]+)$/.test(count ?? '') || names.length === 0)
      throw new TlogError('expected group NAME any|all|NUMBER MEMBER...');
    const threshold = count === 'any' ? 1 : count === 'all' ? names.length : Number(count);
    if (threshold < 1 || threshold > names.length)
      throw new TlogError(`the threshold must be 1 to ${names.length}, the number of members`);
    const members = names.map((member) => {
      if (this.#members.has(member)) throw new TlogError(`${member} is a member of a group already`);
      this.#members.add(member);
      return this.#find(member);
    });
    this.#define(name, { threshold, members });
  }

  #setQuorum([name, ...rest]: readonly string[]): void {
    if (name === undefined || rest.length > 0) throw new TlogError('expected quorum NAME');
    if (this.#quorum !== undefined) throw new TlogError('a second quorum line');
    this.#quorum = name === 'none' ? name : this.#find(name);
  }

  #define(name: string, quorum: Quorum): void {
    if (name === 'none' || this.#named.has(name)) throw new TlogError(`the name ${name} is taken`);
    this.#named.set(name, quorum);
  }

  #find(name: string): Quorum {
    const found = this.#named.get(name);
    if (found === undefined) throw new TlogError(`no line above defines ${name}`);
    return found;
  }
}
