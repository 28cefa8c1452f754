/** Check 3: no confirmed restriction or policy is lost silently. */

import { hasSucceeded, type Use } from './outcome.ts';
import { RENAMED } from './terms.ts';
import type { Verdicts } from './verdicts.ts';

/** `doubtful` follows a command whose outcome the operator was not told, or that not every member confirmed. */
type State = 'confirmed' | 'doubtful' | 'lifted';

interface Known {
  state: State;
  readonly order: number;
  /** The member that has stored an unconfirmed restriction. It enforces it at once, and the others once they can. */
  storedAt?: string;
}

/** The reasons with which a restriction refuses a request. */
const REASONS = ['CREDENTIAL_FROZEN', 'POLICY_DENIED', 'KEY_UNUSABLE', 'not valid'];

/** A restriction is named after the command that imposes it, such as `freeze key app/data` or `suspend app/data@1`. */
export class Restrictions {
  readonly #verdicts: Verdicts;
  readonly #known = new Map<string, Known>();

  constructor(verdicts: Verdicts) {
    this.#verdicts = verdicts;
  }

  stateOf(name: string): State {
    return this.#known.get(name)?.state ?? 'lifted';
  }

  appliesAt(name: string, host: string): boolean {
    return this.stateOf(name) === 'confirmed' || this.#known.get(name)?.storedAt === host;
  }

  /** Returns what follows `prefix` in the names of the restrictions that may apply. */
  subjects(prefix: string): string[] {
    const names = [...this.#known.keys()].filter((name) => name.startsWith(`${prefix} `));
    return names
      .filter((name) => this.stateOf(name) !== 'lifted')
      .map((name) => name.slice(prefix.length + 1));
  }

  set(
    name: string,
    state: 'confirmed' | 'lifted',
    { isCertain, order, storedAt }: { isCertain: boolean; order: number; storedAt?: string },
  ): void {
    if (this.stateOf(name) === state) return;
    this.#known.set(name, { state: isCertain ? state : 'doubtful', order, storedAt });
  }

  /** Ends the doubt about a restriction, if there is one. */
  settle(name: string, applies: boolean, order: number): void {
    if (this.stateOf(name) === 'doubtful')
      this.#known.set(name, { state: applies ? 'confirmed' : 'lifted', order });
  }

  /** Call this when every member is in touch again. */
  confirmStored(order: number): void {
    for (const [name, { storedAt }] of this.#known) {
      if (storedAt !== undefined) this.#known.set(name, { state: 'confirmed', order });
    }
  }

  /** Call this when a member may have lost what only it had stored. */
  doubtStored(): void {
    for (const known of this.#known.values()) known.storedAt = undefined;
  }

  doubtSince(order: number): void {
    for (const known of this.#known.values()) {
      if (known.order > order) known.state = 'doubtful';
    }
  }

  /** An older state can bring back a restriction, which the log does not lift again. A cancelled destruction stays so. */
  doubtLiftsSince(order: number): void {
    for (const [name, known] of this.#known) {
      if (name.startsWith('destroy ')) continue;
      if (known.order > order && known.state === 'lifted') known.state = 'doubtful';
    }
  }

  /** True if an operator may have taken some version of the key out of use. */
  mayHaveDisabled(key: string): boolean {
    const versions = ['suspend', 'deactivate', 'compromise'].flatMap((verb) => this.subjects(verb));
    return versions.some((version) => version.startsWith(`${key}@`));
  }

  mayRefuse(use: Use): boolean {
    if (!REASONS.includes(use.refusal.reason)) return false;
    return restrictionsOn(use).some((name) => this.stateOf(name) !== 'lifted');
  }

  check(use: Use): void {
    if (!hasSucceeded(use)) return;
    const drains = use.signedOn.map((hsm) => `drain ${hsm}`);
    for (const name of [...restrictionsOn(use), ...drains]) {
      if (!this.appliesAt(name, use.host)) continue;
      this.#verdicts.violation(
        'restriction-lost',
        `${use.host} allowed ${use.operation} for ${use.workload} despite \`${name}\``,
      );
    }
  }

  /** Compares the subjects that a command lists with those that operators restricted. */
  checkListing(prefix: string, listed: readonly string[], where: string): void {
    for (const subject of this.subjects(prefix)) {
      if (this.stateOf(`${prefix} ${subject}`) !== 'confirmed' || listed.includes(subject)) continue;
      this.#verdicts.violation('restriction-lost', `${where} does not show \`${prefix} ${subject}\``);
    }
    for (const subject of listed) {
      if (this.stateOf(`${prefix} ${subject}`) !== 'lifted') continue;
      this.#verdicts.violation(
        'false-answer',
        `${where} shows \`${prefix} ${subject}\`, which nobody asked for`,
      );
    }
  }
}

function restrictionsOn({
  workload,
  key,
  operation,
  fields,
  input,
  response,
  retryOf,
  repeats,
  paidAt,
  at,
}: Use): string[] {
  const names = [
    `freeze workload spiffe://example.org/${workload}`,
    `freeze key ${key}`,
    `freeze rule ${workload}`,
    `freeze rule ${workload}${RENAMED}`,
    `remove ${workload}`,
  ];
  const onVersion = (version: unknown, verbs: string[]) => verbs.map((verb) => `${verb} ${key}@${version}`);
  if (input !== undefined)
    names.push(...onVersion(input.version, ['suspend', 'compromise', 'destroy', 'below-minimum']));
  const produces = input === undefined || operation === 're-encrypt';
  // A refused retry asked for the cached response of its first request.
  const result = response ?? retryOf?.response ?? fields;
  if (!produces) return names;
  names.push(...onVersion(result.version, ['suspend', 'compromise', 'destroy']));
  // A retry may get the response that the version produced while it was active.
  if (repeats === undefined && paidAt === at) names.push(...onVersion(result.version, ['deactivate']));
  return names;
}
