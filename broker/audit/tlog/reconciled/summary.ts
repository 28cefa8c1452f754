/** Summarizes the reconciliation entries of a log or bundle for `audit verify`. */

import {
  BROKER_BYPASS,
  describeFinding,
  describeUnobserved,
  FINDING_OPERATION,
  FINDINGS,
  type FindingKind,
  RECORD_OPERATION,
  WORKER_FAULTS,
} from './record.ts';

/** The common prefix of both operations. */
const MARK = Buffer.from(`"operation":"${RECORD_OPERATION}`);
const SHOWN_FINDINGS = 20;

/** Reports the broker's own claims, which cannot be verified because the log lacks the token's raw count. */
export class ReconciliationSummary {
  #entries = 0;
  /** The token, key and kind of each finding whose entry was seen. */
  readonly #entered = new Set<string>();
  /** Open findings whose entry was not seen, because it is pruned or precedes the period. */
  #earlier: string[] = [];
  readonly #shown: string[] = [];
  /** Maps a token's serial to a description of its latest record. */
  readonly #tokens = new Map<string, string>();
  #workersUntil: string | undefined;

  /** The number of finding entries, acknowledged or not, plus earlier findings that are still open. */
  get findings(): number {
    return this.#entries + this.#earlier.length;
  }

  /** Adds any raw entry, oldest first. Ignores invalid JSON, which the verifier reports. */
  addBytes(entry: Uint8Array): void {
    const bytes = Buffer.from(entry.buffer, entry.byteOffset, entry.length);
    if (!bytes.includes(MARK)) return;
    try {
      this.add(JSON.parse(bytes.toString()));
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
    }
  }

  /** Adds any parsed entry, oldest first. */
  add(entry: unknown): void {
    const { kind, operation, time, leaf, key, version, detail } = membersOf(entry);
    if (kind !== 'token') return;
    const { token, name, source, since, until, problem, finding, count, ckaId } = membersOf(detail);
    if (operation === RECORD_OPERATION) {
      this.#workersUntil = text(time);
      this.#addOpen(membersOf(detail));
      const state =
        until === undefined
          ? describeUnobserved(text(name))
          : `${BROKER_BYPASS}: token ${text(name)} was compared with its ${text(source)} from ${text(since)} to ${text(until)}`;
      const caveat = problem ?? openGaps(membersOf(detail));
      this.#tokens.set(text(token), caveat === undefined ? state : `${state}; ${text(caveat)}`);
    } else if (operation === FINDING_OPERATION) {
      this.#entries += 1;
      this.#entered.add(`${text(token)} ${text(ckaId)} ${text(finding)}`);
      if (!Object.hasOwn(FINDINGS, text(finding))) return;
      const id = key === undefined ? '' : `${text(key)}#${text(version)}`;
      const what = describeFinding(finding as FindingKind, Number(text(count)), text(name), id);
      if (this.#shown.push(`finding: ${what} (entry ${text(leaf)})`) > SHOWN_FINDINGS) this.#shown.shift();
    }
  }

  #addOpen({ token, name, part, keys }: Readonly<Record<string, unknown>>): void {
    if (part === 1) this.#earlier = [];
    for (const { ckaId, key = '', open } of Object.values(membersOf(keys)).map(membersOf))
      for (const [kind, count] of Object.entries(membersOf(open))) {
        if (!Object.hasOwn(FINDINGS, kind) || this.#entered.has(`${text(token)} ${text(ckaId)} ${kind}`))
          continue;
        const what = describeFinding(kind as FindingKind, Number(text(count)), text(name), text(key));
        this.#earlier.push(`finding: ${what} (earlier, and not acknowledged)`);
      }
  }

  /** The number of findings that `lines` does not list. If there are any, its last line says so. */
  get omitted(): number {
    return this.findings - this.#listed().length;
  }

  #listed(): readonly string[] {
    return [...this.#earlier.slice(0, SHOWN_FINDINGS), ...this.#shown];
  }

  /** The lines contain untrusted log content, so escape them for terminals. */
  lines(): readonly string[] {
    const tokens = this.#tokens.size === 0 ? [describeUnobserved()] : [...this.#tokens.values()];
    const more = this.omitted;
    return [
      `${WORKER_FAULTS}: ${this.#workersUntil === undefined ? 'not compared yet' : `last compared ${this.#workersUntil}`}`,
      ...tokens,
      ...this.#listed(),
      ...(more === 0 ? [] : [`${more} more reconciliation findings are not shown`]),
    ];
  }
}

function openGaps({ gaps }: Readonly<Record<string, unknown>>): string | undefined {
  if (gaps === undefined) return undefined;
  return `unacknowledged gaps in its count: ${text(membersOf(gaps)['count'])}`;
}

function membersOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}

function text(value: unknown): string {
  return typeof value === 'string' || typeof value === 'number' ? String(value) : '?';
}
