/** Generates least-privilege rules from the audit log for `policy suggest`, as a start for an operator to review. */

import { canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import { compilePolicy } from '../decide/compile.ts';
import { readOperationOf } from '../decide/raw-migration.ts';
import type { KeyUseQuery } from '../decision.ts';
import { delegatingSubject } from '../names/identity-facts.ts';
import { isKeyName, isReservedKeyName } from '../names/key-name.ts';
import { parsePoolKeyName } from '../names/pool-key-name.ts';
import { OPERATION_ALGORITHMS, OPERATIONS, type Operation, TYPED_OPERATIONS } from '../operations.ts';
import { GENERATED_JWT, GENERATED_JWT_SECONDS } from '../rule/generated-jwt.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import { narrowestSshSection } from '../rule/ssh-rule.ts';
import { RawKeys, readRecordedEntry } from './recorded-entry.ts';
import { PolicyReplayer } from './replay-player.ts';

interface SuggestionOptions {
  /** The SPIFFE IDs to include. Defaults to all workloads. */
  readonly workloads?: readonly string[] | undefined;
}

interface Use {
  readonly workload: string;
  readonly key: string;
  readonly allowed: Map<Operation, AllowedUse>;
  /** The number of approved requests. They must not produce a rule without a quorum. */
  approved: number;
  /** The profiles of the allowed certificates. The log lacks their terms, so a suggested rule cannot name them. */
  readonly profiles: Set<string>;
  /** Every allowed request with its count, for checking the suggested policy. */
  readonly done: Map<string, AllowedRequest>;
  /** Denial counts by `operation algorithm`. */
  readonly refused: Map<string, number>;
}

interface AllowedRequest {
  readonly query: KeyUseQuery;
  readonly isRawKey: boolean;
  readonly isTypedKey: boolean;
  requests: number;
}

interface AllowedUse {
  /** Contains an empty string if a request specified no algorithm. */
  readonly algorithms: Set<string>;
  /** Request counts by the `ssh` section that allows them. */
  readonly ssh: Map<string, number>;
  requests: number;
}

interface Body {
  readonly operations: readonly Operation[];
  /** Undefined matches every algorithm. */
  readonly algorithms: readonly string[] | undefined;
  readonly ssh?: string;
}

interface Suggestion {
  readonly yaml: string;
  readonly rules: number;
  /** The number of allowed requests that the rules were derived from. */
  readonly requests: number;
  /** The number of allowed requests that the suggested policy would deny. `notes` describes them. */
  readonly uncovered: number;
  readonly notes: readonly string[];
}

const MAX_USES = 20_000;
const MAX_NAMES = 256;
const MAX_NOTES = 50;
const SUGGESTED_OPERATIONS = OPERATIONS.filter((operation) => operation !== 'sign-certificate');

/** Consumes audit entries one at a time, and keeps one record per workload and key. */
export class SuggestionBuilder {
  readonly #workloads: ReadonlySet<string> | undefined;
  readonly #uses = new Map<string, Use>();
  #requests = 0;
  #firstTime = '';
  #lastTime = '';
  /** The number of allowed requests that were skipped because `MAX_USES` was reached. */
  #skipped = 0;
  /** Counts allowed delegated requests. A rule derived from them would let the actor or the subject act alone. */
  #delegated = 0;
  /** The number of allowed requests with a credential or a proof, which the original rule may have required. */
  #proven = 0;
  /** Counts allowed finished JWT payloads. Only an operator should opt a rule in to them. */
  #payloads = 0;
  readonly #rawKeys = new RawKeys();

  constructor(options: SuggestionOptions = {}) {
    this.#workloads = options.workloads === undefined ? undefined : new Set(options.workloads);
  }

  add(entry: unknown): void {
    const recorded = readRecordedEntry(entry);
    this.#rawKeys.learn(recorded);
    if (recorded.kind !== 'request') return;
    const { query, effect, isAsked, time, identity } = recorded.request;
    if (this.#workloads?.has(query.spiffeId) === false || !canBeNamed(query)) return;
    if (this.#firstTime === '') this.#firstTime = time;
    this.#lastTime = time;
    if (identity === undefined || delegatingSubject(identity) !== undefined) {
      this.#delegated += Number(effect === 'allow');
      return;
    }
    if (effect === 'allow' && (identity.attested !== undefined || identity.isProven === true)) this.#proven++;
    if (query.decisionInputs?.content === 'payload') {
      this.#payloads += Number(effect === 'allow');
      return;
    }
    const use = this.#use(query);
    if (use === undefined) {
      this.#skipped += Number(effect === 'allow');
      return;
    }
    const typed = query.decisionInputs?.typed;
    const ssh =
      typed?.type === 'ssh' && use.done.size < MAX_NAMES ? narrowestSshSection(typed.facts) : undefined;
    if (effect === 'allow') this.#recordAllowed(use, query, ssh);
    if (isAsked) {
      use.approved += Number(effect === 'allow');
      return;
    }
    const { operation } = query;
    const algorithm = canonicalAlgorithmName(query.algorithm);
    if (effect === 'deny') {
      const what = `${operation} ${algorithm}`;
      if (use.refused.size < MAX_NAMES || use.refused.has(what))
        use.refused.set(what, (use.refused.get(what) ?? 0) + 1);
      return;
    }
    const allow = (name: Operation) => {
      const seen = use.allowed.getOrInsertComputed(name, () => ({
        algorithms: new Set(),
        ssh: new Map(),
        requests: 0,
      }));
      seen.algorithms.add(algorithm);
      return seen;
    };
    const read = readOperationOf(query.decisionInputs);
    if (read !== undefined) allow(read);
    const allowed = allow(operation);
    allowed.requests++;
    if (ssh !== undefined) allowed.ssh.set(ssh, (allowed.ssh.get(ssh) ?? 0) + 1);
    this.#requests++;
  }

  #recordAllowed(use: Use, query: KeyUseQuery, ssh: string | undefined): void {
    const { done } = use;
    const { spiffeId, key, operation, algorithm } = query;
    if (operation === 'sign-certificate') addProfile(use, query.decisionInputs?.typed?.facts['profile']);
    const hasContent = ssh !== undefined || operation === 'sign-jwt';
    const kept = hasContent ? query : { spiffeId, key, operation, algorithm };
    const isRawKey = this.#rawKeys.has(key);
    const isTypedKey = this.#rawKeys.isTyped(key);
    const name = `${operation} ${algorithm} ${isRawKey} ${isTypedKey} ${ssh} ${isLongJwt(query)}`;
    const known = done.get(name);
    if (known !== undefined) known.requests++;
    else done.set(name, { query: kept, isRawKey, isTypedKey, requests: 1 });
  }

  #use({ spiffeId, key: used }: KeyUseQuery): Use | undefined {
    // The next claim gets another key, so the rule must name the whole pool.
    const pool = parsePoolKeyName(used)?.pool;
    const key = pool === undefined ? used : `${pool}/*`;
    const name = `${spiffeId} ${key}`;
    let use = this.#uses.get(name);
    if (use === undefined && this.#uses.size < MAX_USES) {
      use = {
        workload: spiffeId,
        key,
        allowed: new Map(),
        approved: 0,
        profiles: new Set(),
        done: new Map(),
        refused: new Map(),
      };
      this.#uses.set(name, use);
    }
    return use;
  }

  suggest(): Suggestion {
    const notes = new Notes();
    if (this.#delegated > 0)
      notes.add(
        `${this.#delegated} delegated requests are not covered: add a rule with \`subjects\` for the actor and a rule for the subjects`,
      );
    if (this.#proven > 0)
      notes.add(
        `${this.#proven} requests had a credential or a proof, but these rules require neither: add \`evidence\`, claims in \`when\`, and \`proof\``,
      );
    if (this.#payloads > 0)
      notes.add(
        `${this.#payloads} finished JWT payloads are not covered: add a \`sign-jwt\` rule with \`jwt.finishedPayload: true\``,
      );
    const uses = [...this.#uses.values()];
    const rules = mergedRules(uses, notes);
    const body =
      rules.length === 0
        ? 'version: 1\nrules: []\n'
        : `version: 1\nrules:\n${rules.map(ruleYaml).join('\n')}`;
    const denied = deniedBy(body, uses);
    const uncovered =
      this.#skipped +
      this.#delegated +
      this.#payloads +
      denied.reduce((sum, { requests }) => sum + requests, 0);
    noteRawSigning(denied, uses, notes);
    if (this.#skipped > 0)
      notes.add(`${this.#skipped} requests are not covered: there are too many workloads and keys`);
    const header = [
      `Suggested from ${this.#requests} allowed requests, ${this.#firstTime || 'none'} to ${this.#lastTime || 'none'}.`,
      'These rules allow only the observed requests. Widen them as needed, and add roles.',
      '`verify` is not covered, because it does not use the token and is not audited.',
      ...(uncovered === 0
        ? []
        : [`This policy would deny ${uncovered} requests that were allowed, for the reasons below.`]),
      ...notes.all,
    ];
    const head = header.map((line) => `# ${line}\n`).join('');
    return {
      yaml: `${head}${body}`,
      rules: rules.length,
      requests: this.#requests,
      uncovered,
      notes: notes.all,
    };
  }
}

function addProfile({ profiles }: Use, profile: unknown): void {
  const isKnown = typeof profile === 'string' && /^[\w.-]{1,64}$/.test(profile);
  profiles.add(isKnown && profiles.size < MAX_NAMES ? profile : 'ID');
}

/** True for a JWT that a suggested rule denies, or whose lifetime the log lacks. */
function isLongJwt({ operation, decisionInputs }: KeyUseQuery): boolean {
  if (operation !== 'sign-jwt') return false;
  const lifetime = decisionInputs?.typed?.facts['lifetime'];
  return typeof lifetime !== 'bigint' || lifetime > GENERATED_JWT_SECONDS;
}

function noteLongJwts({ workload, key, done }: Use, notes: Notes): void {
  const long = [...done.values()].filter(({ query }) => isLongJwt(query));
  if (long.length === 0) return;
  const count = long.reduce((sum, { requests }) => sum + requests, 0);
  notes.add(
    `${workload} got a JWT from ${key} ${times(count)} whose lifetime is unknown or over ${GENERATED_JWT.maxLifetime}, which is not covered: shorten it, or raise \`jwt.maxLifetime\``,
  );
}

function noteUncovered(use: Use, notes: Notes): void {
  if (use.approved > 0) {
    notes.add(
      `${use.workload} used ${use.key} ${times(use.approved)} with approval, which is not covered: add a rule with \`quorum\``,
    );
  }
  if (use.profiles.size > 0) {
    const profiles = [...use.profiles].sort(compare).join(', ');
    notes.add(
      `${use.workload} got certificates from ${use.key}, which are not covered: copy their \`certificateProfiles\`, and add a \`sign-certificate\` rule with \`certificate: { profiles: [${profiles}] }\``,
    );
  }
  noteLongJwts(use, notes);
}

function noteRawSigning(denied: readonly AllowedRequest[], uses: readonly Use[], notes: Notes): void {
  const rawSignings = new Map<string, number>();
  for (const { query, isTypedKey, requests } of denied) {
    const { operation, key } = query;
    if (operation !== 'sign') continue;
    const isClosed = isTypedKey || uses.some((use) => use.key === key && isTyped(use));
    if (isClosed) rawSignings.set(key, (rawSignings.get(key) ?? 0) + requests);
  }
  for (const [key, requests] of rawSignings) {
    notes.add(
      `${key} was used for typed signing and ${times(requests)} for raw signing: these rules allow only typed signing, unless the key was created with --raw-signing`,
    );
  }
}

function isTyped({ allowed }: Use): boolean {
  return TYPED_OPERATIONS.some((operation) => allowed.has(operation));
}

function deniedBy(policy: string, uses: readonly Use[]): readonly AllowedRequest[] {
  const player = new PolicyReplayer(compilePolicy(new TextEncoder().encode(policy), { hash: '' }));
  return uses.flatMap(({ done }) =>
    [...done.values()].filter(({ query, ...key }) => player.play(query, key).effect === 'deny'),
  );
}
/** True if a rule could match the request's names. No rule can have allowed any other request. */
function canBeNamed({ spiffeId, operation, key }: KeyUseQuery): boolean {
  const id = spiffeIdOrUndefined(spiffeId);
  if (id === undefined || id.segments.length === 0) return false;
  return operation === 'random' ? key === '' : isKeyName(key) && !isReservedKeyName(key);
}

interface SuggestedRule extends Body {
  readonly id: string;
  readonly workloads: readonly string[];
  readonly keys: readonly string[];
  readonly requests: number;
}

/** Merges a workload's keys that have the same uses into one rule, then merges workloads that have the same rule. */
function mergedRules(uses: readonly Use[], notes: Notes): SuggestedRule[] {
  const byWorkload = new Map<string, { workload: string; body: Body; keys: string[]; requests: number }>();
  const sorted = uses.toSorted((a, b) => compare(a.workload, b.workload) || compare(a.key, b.key));
  for (const use of sorted) {
    noteUncovered(use, notes);
    for (const { requests, ...body } of bodiesOf(use, notes)) {
      const name = JSON.stringify([use.workload, body]);
      let entry = byWorkload.get(name);
      if (entry === undefined) {
        entry = { workload: use.workload, body, keys: [], requests: 0 };
        byWorkload.set(name, entry);
      }
      if (use.key !== '') entry.keys.push(use.key);
      entry.requests += requests;
    }
  }
  const byRule = new Map<string, { workloads: string[]; body: Body; keys: string[]; requests: number }>();
  for (const { workload, body, keys, requests } of byWorkload.values()) {
    for (const some of chunks(keys)) {
      const name = JSON.stringify([body, some]);
      const rule = byRule.get(name);
      if (rule === undefined) byRule.set(name, { workloads: [workload], body, keys: some, requests });
      else {
        rule.workloads.push(workload);
        rule.requests += requests;
      }
    }
  }
  const ids = new Set<string>();
  return [...byRule.values()].flatMap(({ workloads, body, keys, requests }) =>
    chunks(workloads).map((some) => ({
      id: ruleId(some, keys, body, ids),
      workloads: some,
      keys,
      requests,
      ...body,
    })),
  );
}

/** Groups only operations with the same algorithms, because a rule allows every combination of its two lists. */
function bodiesOf(use: Use, notes: Notes): (Body & { readonly requests: number })[] {
  const byAlgorithms = new Map<
    string,
    { operations: Operation[]; algorithms: readonly string[] | undefined; requests: number }
  >();
  const sshBodies: (Body & { readonly requests: number })[] = [];
  for (const operation of SUGGESTED_OPERATIONS) {
    const seen = use.allowed.get(operation);
    if (seen === undefined) continue;
    const { requests } = seen;
    // A request without an algorithm matches only a rule that allows all algorithms.
    const algorithms = seen.algorithms.has('') ? undefined : [...seen.algorithms].sort(compare);
    const name = JSON.stringify(algorithms ?? null);
    const body = byAlgorithms.get(name);
    if (operation === 'sign-ssh-certificate') {
      for (const [ssh, count] of seen.ssh)
        sshBodies.push({ operations: [operation], algorithms, ssh, requests: count });
      const rest = [...seen.ssh.values()].reduce((left, count) => left - count, requests);
      if (rest > 0)
        notes.add(
          `${use.workload} got SSH certificates from ${use.key} ${times(rest)} whose terms are too large or too varied to list: add a rule with \`ssh\``,
        );
    } else if (body === undefined) byAlgorithms.set(name, { operations: [operation], algorithms, requests });
    else {
      body.operations.push(operation);
      body.requests += requests;
    }
    for (const [what, count] of use.refused) {
      const [refused = '', algorithm = ''] = what.split(' ');
      if (refused !== operation || (algorithms !== undefined && !algorithms.includes(algorithm))) continue;
      notes.add(
        `${use.workload} was also denied ${what.trim()}${use.key === '' ? '' : ` with ${use.key}`} ${times(count)}, by a window, limit or condition that this policy lacks`,
      );
    }
    if (algorithms === undefined && OPERATION_ALGORITHMS[operation].length > 0) {
      notes.add(
        `${use.workload} specified no algorithm for ${operation} with ${use.key}, so all of the key's algorithms are allowed`,
      );
    }
  }
  return [...byAlgorithms.values(), ...sshBodies];
}

class Notes {
  readonly #texts: string[] = [];
  #more = 0;

  add(text: string): void {
    if (this.#texts.length < MAX_NOTES) this.#texts.push(text);
    else this.#more++;
  }

  get all(): readonly string[] {
    return this.#more === 0 ? this.#texts : [...this.#texts, `and ${this.#more} more like these`];
  }
}

function chunks(names: readonly string[]): string[][] {
  const found: string[][] = [];
  for (let i = 0; i === 0 || i < names.length; i += MAX_NAMES) found.push(names.slice(i, i + MAX_NAMES));
  return found;
}

/** Returns an id such as `payments-api-sign-jwt`, with a numeric suffix if it is taken. */
function ruleId(
  workloads: readonly string[],
  keys: readonly string[],
  body: Body,
  taken: Set<string>,
): string {
  const whole = (workloads[0] ?? '').slice('spiffe://'.length).split('/');
  const who = whole
    .slice(1)
    .filter((segment) => !['ns', 'sa'].includes(segment))
    .slice(-2)
    .join('-');
  const what = body.operations[0] ?? '';
  const which = (keys[0] ?? '').replace(/\/\*$/, '').split('/').at(-1) ?? '';
  const base = [who, what, which]
    .filter((part) => part !== '')
    .join('-')
    .replace(/^[^A-Za-z0-9]+/, '')
    .slice(0, 56);
  let id = base === '' ? 'rule' : base;
  for (let i = 2; taken.has(id); i++) id = `${base === '' ? 'rule' : base}-${i}`;
  taken.add(id);
  return id;
}

function ruleYaml({ id, workloads, keys, operations, algorithms, ssh, requests }: SuggestedRule): string {
  // SPIFFE IDs and key names contain no characters that need escaping in YAML.
  const list = (names: readonly string[]): string => names.map((name) => `\n      - "${name}"`).join('');
  const jwt = operations.includes('sign-jwt')
    ? `    jwt: { maxLifetime: ${GENERATED_JWT.maxLifetime} }\n`
    : '';
  return `  - id: ${id}
    description: Seen ${times(requests)}.
    workloads:${list(workloads)}
${keys.length === 0 ? '' : `    keys:${list(keys)}\n`}    operations: [${operations.join(', ')}]
${algorithms === undefined ? '' : `    algorithms: [${algorithms.join(', ')}]\n`}${jwt}${ssh === undefined ? '' : `    ssh: ${ssh}\n`}`;
}

// Compares by code unit, so the order does not depend on the locale.
function compare(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}

function times(count: number): string {
  return count === 1 ? 'once' : `${count} times`;
}
