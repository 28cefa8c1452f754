/** Compiles a policy into a `PolicySet`, whose decision cost does not depend on the number of unrelated rules. */

import { LRUCache } from 'lru-cache';
import { canonicalAlgorithmName, isRsaEncryption } from '../../hsm-adapters/algorithms.ts';
import type {
  Budget,
  CertificateProfile,
  ClaimName,
  ContentReader,
  Decision,
  ExplainedDecision,
  IdentityInputs,
  JwtNotBefore,
  KeyUseQuery,
  MethodDecision,
  MethodQuery,
  OwnRule,
  PolicySet,
} from '../decision.ts';
import { type LoadedPolicy, loadPolicy, type PolicyOptions } from '../load/load.ts';
import { termsByKey } from '../load/load-keys.ts';
import type { LoadedRole } from '../load/load-roles.ts';
import { MIN_FRESHNESS_MS } from '../load/load-schedule.ts';
import { isKeyName, isReservedKeyName } from '../names/key-name.ts';
import { OPERATION_ALGORITHMS, OPERATIONS, type Operation, PURPOSE_OF } from '../operations.ts';
import { matchesPattern, type Pattern, parseSpiffeIdPattern, spiffeIdSegments } from '../rule/pattern.ts';
import { PatternIndex } from '../rule/pattern-index.ts';
import { pinnedClaims } from '../rule/pinned-claims.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import { DEFAULT_WEIGHT } from '../schema/schema.ts';
import { roleMethodMatches } from '../schema/vocabulary.ts';
import { PolicyError } from '../source/source-issue.ts';
import { EvaluationContext } from '../terms/evaluation-context.ts';
import { admitsCaller } from './admission.ts';
import { authorityOf } from './authority.ts';
import { budgetsOfRules, limitsEnforcedAt } from './budgets.ts';
import {
  appliesToOperation,
  appliesToPayload,
  byRank,
  type CompiledRule,
  isRuleDisabled,
  KNOWN_ALGORITHMS,
  NO_PAYLOAD,
  verdictOf,
  withOverride,
} from './compiled-rule.ts';
import { contentReadersOf } from './content-readers.ts';
import { combineDecisions, subjectQuery } from './delegation.ts';
import { ownershipOf } from './ownership.ts';
import { Peers } from './peers.ts';
import { OtherAddresses, worksFrom } from './place.ts';
import { evaluatePlan, makePlan, matchingOf, type Plan } from './plan.ts';
import { isDryRun, Precedence } from './precedence.ts';
import { decideMigration } from './raw-migration.ts';
import { lifecycleQuorumOf, quorumsOf } from './rule-quorum.ts';
import { RuleTable } from './rule-table.ts';

interface CompileOptions extends PolicyOptions {
  /** `sha256:<hex>` of the policy's bytes, computed by the caller. */
  readonly hash: string;
}

/** Any error rejects the whole file. @throws PolicyError with every issue found */
export function compilePolicy(bytes: Uint8Array, options: CompileOptions): PolicySet {
  return compileLoadedPolicy(loadPolicy(bytes, options), options.hash);
}

/** Loading takes nearly all the time and returns plain data, so it can run in another thread. @throws PolicyError */
export function compileLoadedPolicy(loaded: LoadedPolicy, hash: string): PolicySet {
  const table = new RuleTable(hash);
  for (const rule of loaded.rules) table.add(rule);
  return policySetOf(loaded, table);
}

/** `table` must contain every rule of `loaded`, in order. @throws PolicyError */
export function policySetOf(loaded: LoadedPolicy, table: RuleTable): PolicySet {
  if (loaded.issues.length > 0) throw new PolicyError(loaded.issues);
  // A missing deny rule would fail open.
  if (table.size !== loaded.rules.length) throw new RangeError('not every rule is in the table');
  return new CompiledPolicy(loaded, table);
}

/** Re-encryption tests a guess and yields a fresh counter. Raw input has many encodings. RSA binds no passcode. */
export function evadesGuessLimit(operation: Operation, algorithm: string): boolean {
  return operation === 're-encrypt' || operation === 'decrypt-raw' || isRsaEncryption(algorithm);
}

const GUESS_LIMIT_DENIED =
  'a key with `maxDecryptions` allows no re-encryption, raw decryption or RSA; to move a record to a new key version, recover and escrow it';
const IDENTITY_CACHE_SIZE = 8192;
const PAIR_CACHE_SIZE = 32_768;
const KEY_CACHE_SIZE = 4096;
/** With `max`, every compiled policy would allocate its whole caches at once, which is over 1 MB. */
const growingTo = (maxSize: number) => ({ maxSize, sizeCalculation: () => 1 });
const EMPTY_SET: ReadonlySet<string> = new Set();
const NO_OPERATIONS: readonly Operation[] = Object.freeze([]);

/** The rules that apply to one identity and key. There is at least one. */
interface PairRules {
  /** In evaluation order, which is independent of file order. */
  readonly rules: readonly CompiledRule[];
  readonly plans: Map<Operation, Map<string, Plan>>;
  usable: readonly Operation[] | undefined;
}

/** Pairs without a rule are not cached, so a workload that requests arbitrary key names cannot evict useful entries. */
class CompiledPolicy implements PolicySet {
  readonly hash: string;
  readonly ruleCount: number;
  readonly allowRules: PolicySet['allowRules'];
  readonly quorums: PolicySet['quorums'];
  readonly observing: PolicySet['observing'];
  readonly certificateProfiles: PolicySet['certificateProfiles'];
  readonly publications: PolicySet['publications'];
  readonly maxClockDoubtMs: number;
  readonly approvers: PolicySet['approvers'];
  readonly governance: PolicySet['governance'];
  readonly keyTerms: PolicySet['keyTerms'];
  readonly ownership: PolicySet['ownership'];
  readonly residencyOf: PolicySet['residencyOf'];
  readonly guessLimits: PolicySet['guessLimits'];
  readonly guessLimitOf: PolicySet['guessLimitOf'];
  readonly isCanary: PolicySet['isCanary'];
  readonly otherRegions: PolicySet['otherRegions'];
  readonly #loaded: LoadedPolicy;
  readonly #groups: ReadonlyMap<string, ReadonlySet<string>>;
  readonly #requestsAs: ReadonlyMap<string, readonly Pattern[]>;
  readonly #table: RuleTable;
  readonly #precedence: Precedence;
  readonly #roles: readonly LoadedRole[];
  readonly #defaultDeny: Decision;
  readonly #byWorkload: PatternIndex;
  readonly #byKey: PatternIndex;
  readonly #byMember = new PatternIndex();
  readonly #byTypedKey: PatternIndex;
  readonly #byWeighted = new PatternIndex();
  readonly #weights: readonly number[];
  readonly #profiles: ReadonlyMap<string, CertificateProfile>;
  readonly #takesRaw = new LRUCache<string, boolean>(growingTo(KEY_CACHE_SIZE));
  readonly #weightOf = new LRUCache<string, number>(growingTo(IDENTITY_CACHE_SIZE));
  readonly #identities = new LRUCache<string, ReadonlySet<number>>(growingTo(IDENTITY_CACHE_SIZE));
  /** By the values of `#identities`. */
  readonly #isTied = new WeakMap<ReadonlySet<number>, boolean>();
  readonly #pairs = new LRUCache<string, PairRules>(growingTo(PAIR_CACHE_SIZE));
  readonly #otherAddresses = new OtherAddresses();
  #budgets: readonly Budget[] | undefined;

  constructor(loaded: LoadedPolicy, table: RuleTable) {
    const { hash } = table;
    this.hash = hash;
    this.ruleCount = loaded.rules.length;
    this.#defaultDeny = Object.freeze({ effect: 'deny', rule: '', policyHash: hash });
    this.maxClockDoubtMs = loaded.maxClockDoubtMs;
    this.approvers = new Map(loaded.approvers.map((one) => [one.id, one]));
    this.governance = loaded.governance;
    this.quorums = quorumsOf(loaded);
    this.#loaded = loaded;
    this.#groups = new Map([...loaded.groups].map(([name, members]) => [name, new Set(members)]));
    this.#requestsAs = new Map(
      loaded.approvers.map(({ id, spiffeId, alsoRequestsAs }) => [
        id,
        [...(spiffeId === undefined ? [] : [spiffeId]), ...alsoRequestsAs].map(parseSpiffeIdPattern),
      ]),
    );
    this.#table = table;
    this.#precedence = new Precedence(loaded);
    this.#byWorkload = table.byWorkload;
    this.#byKey = table.byKey;
    this.#byTypedKey = table.byTypedKey;
    this.allowRules = table.allowRules;
    this.observing = Object.freeze(table.observing);
    // Unscoped roles come first because they grant more than scoped ones.
    this.#roles = loaded.roles.toSorted(
      (a, b) => Number(a.scope !== undefined) - Number(b.scope !== undefined) || compareText(a.id, b.id),
    );
    this.#weights = loaded.weights.map(({ weight }) => weight);
    for (const [i, { workloads }] of loaded.weights.entries()) {
      for (const pattern of workloads) this.#byWeighted.add(pattern, i);
    }
    this.keyTerms = termsByKey(loaded.keys);
    this.ownership = ownershipOf(loaded, this.keyTerms);
    // `residencyOf` runs on every key use, and most policies set no `residency`.
    const pinned = loaded.keys.filter(({ residency }) => residency !== undefined);
    const termsOfPinned = termsByKey(pinned);
    this.residencyOf = (key) => (pinned.length === 0 ? undefined : termsOfPinned(key)?.residency);
    this.guessLimits = loaded.keys.flatMap(({ guessLimit }) => guessLimit ?? []);
    const hasGuessLimits = this.guessLimits.length > 0;
    this.guessLimitOf = (key) => (hasGuessLimits ? this.keyTerms(key)?.guessLimit : undefined);
    const canaries = loaded.keys.filter(({ canary }) => canary);
    const termsOfCanary = termsByKey(canaries);
    this.isCanary = (key) => canaries.length > 0 && termsOfCanary(key) !== undefined;
    this.otherRegions = table.otherRegions;
    this.publications = loaded.keys.flatMap(({ publication }) => publication ?? []);
    this.certificateProfiles = loaded.certificateProfiles;
    this.#profiles = new Map(loaded.certificateProfiles.map((profile) => [profile.id, profile]));
    for (const [i, role] of this.#roles.entries()) {
      for (const pattern of role.members) this.#byMember.add(pattern, i);
    }
  }

  budgets(): readonly Budget[] {
    this.#budgets ??= budgetsOfRules(this.#loaded.rules);
    return this.#budgets;
  }

  limitsAt(now: number): readonly Budget[] {
    return limitsEnforcedAt(this.#loaded.rules, now);
  }

  pinsOf(rule: string): readonly string[] {
    return pinnedClaims(this.#loaded.rules.find(({ id }) => id === rule)?.dynamic?.when ?? '');
  }

  decide(query: KeyUseQuery): Decision {
    const own = this.#decideForOneIdentity(query);
    if (own.effect === 'allow' && this.#evadesGuessLimit(query.key, query.operation, query.algorithm))
      return { ...this.#defaultDeny, missing: [GUESS_LIMIT_DENIED] };
    const theirs = own.effect === 'allow' ? subjectQuery(query) : undefined;
    return theirs === undefined ? own : combineDecisions(own, this.#decideForOneIdentity(theirs), theirs);
  }

  #evadesGuessLimit(key: string, operation: Operation, algorithm: string): boolean {
    return evadesGuessLimit(operation, algorithm) && this.guessLimitOf(key) !== undefined;
  }

  #decideForOneIdentity(query: KeyUseQuery): Decision {
    if (query.operation === 're-encrypt') {
      const migration = decideMigration(query, (half) => this.#decideForOneIdentity(half));
      if (migration !== undefined) return migration;
    }
    if (query.operation === 'random' && query.key !== '') return this.#defaultDeny;
    const pair = this.#pair(query.spiffeId, query.key);
    if (pair === undefined) return this.#defaultDeny;
    const plan = this.#planFor(query, pair);
    if (plan.decision !== undefined) return plan.decision;
    return evaluatePlan(plan, new EvaluationContext(query, this.maxClockDoubtMs), this.#defaultDeny);
  }

  #planFor(query: KeyUseQuery, pair: PairRules): Plan {
    if (query.decisionInputs?.content === 'payload') return this.#payloadPlan(query, pair);
    const { operation, frozenRules = EMPTY_SET, viewAgeMs = 0 } = query;
    const mayDisableRules = frozenRules.size > 0 || viewAgeMs > MIN_FRESHNESS_MS;
    if (mayDisableRules && pair.rules.some((rule) => isRuleDisabled(rule, query))) {
      return this.#makePlan(this.#applicableRules(query), pair, operation);
    }
    return this.#plan(pair, operation, canonicalAlgorithmName(query.algorithm));
  }

  #payloadPlan(query: KeyUseQuery, pair: PairRules): Plan {
    const all = this.#applicableRules(query);
    const rules = all.filter(appliesToPayload);
    if (rules.length > 0 || all[0] === undefined) return this.#makePlan(rules, pair, query.operation);
    return { decision: { ...this.#defaultDeny, missing: [`rule ${all[0].id}: ${NO_PAYLOAD}`] } };
  }

  #makePlan(rules: readonly CompiledRule[], pair: PairRules, operation: Operation): Plan {
    return makePlan(rules, Peers.of(pair.rules, operation, this.#precedence), this.#defaultDeny);
  }

  applicableRuleIds(query: KeyUseQuery): string[] {
    return this.#applicableRules(query).map(({ id }) => id);
  }

  allowRuleIds(spiffeId: string, key: string, operation: Operation): string[] {
    const rules = this.#pair(spiffeId, key)?.rules ?? [];
    return rules
      .filter((rule) => rule.effect === 'allow' && rule.operations.includes(operation))
      .map(({ id }) => id);
  }

  #applicableRules(query: KeyUseQuery): CompiledRule[] {
    const algorithm = canonicalAlgorithmName(query.algorithm);
    const rules = this.#pair(query.spiffeId, query.key)?.rules ?? [];
    return rules.filter(
      (rule) => appliesToOperation(rule, query.operation, algorithm) && !isRuleDisabled(rule, query),
    );
  }

  explain(query: KeyUseQuery): ExplainedDecision {
    const decision = this.decide(query);
    const verdicts = (asked: KeyUseQuery) => {
      const context = new EvaluationContext(asked, this.maxClockDoubtMs);
      const pair = this.#pair(asked.spiffeId, asked.key);
      const matching = pair && matchingOf(this.#planFor(asked, pair), context);
      return this.#loaded.rules.map(({ index }) => {
        const rule = this.#table.rule(index);
        const verdict = withOverride(verdictOf(rule, context), rule, decision);
        return matching?.explain(rule, verdict) ?? verdict;
      });
    };
    const theirs = subjectQuery(query);
    const ofSubject =
      theirs === undefined ? [] : verdicts(theirs).map((one) => ({ ...one, forSubject: true }));
    return { ...decision, considered: [...verdicts(query), ...ofSubject] };
  }

  isDeniedOnlyByAddress(query: KeyUseQuery): boolean {
    if (this.#table.withNetworks.size === 0) return false;
    return this.#otherAddresses.wouldAllow(query, this.#rulesOfParties(query), (moved) => this.decide(moved));
  }

  contentReaders(query: KeyUseQuery): ContentReader[] {
    return contentReadersOf(this.#rulesOfParties(query), new EvaluationContext(query, this.maxClockDoubtMs));
  }

  /** Returns the rules for the key of the caller, and of the subject that it acts for. */
  #rulesOfParties({ spiffeId, key, decisionInputs }: KeyUseQuery): readonly CompiledRule[] {
    const own = this.#pair(spiffeId, key)?.rules ?? [];
    const subject = decisionInputs?.attested?.onBehalfOf?.subject;
    return subject === undefined ? own : [...own, ...(this.#pair(subject, key)?.rules ?? [])];
  }

  admitsCaller(query: KeyUseQuery, rule: string, otherClaims: readonly ClaimName[]): boolean {
    return [query, subjectQuery(query) ?? []].flat().every((asked) => {
      const rules = this.#pair(asked.spiffeId, asked.key)?.rules ?? [];
      return admitsCaller(rules, rule, new EvaluationContext(asked, this.maxClockDoubtMs), otherClaims);
    });
  }

  worksFrom(spiffeId: string, address: string, now: number): boolean {
    if (this.#table.withNetworks.size === 0) return true;
    const mine = this.#identity(spiffeId);
    if (mine === undefined || !this.#hasNetworks(mine)) return true;
    const rules = [...mine].map((index) => this.#table.rule(index));
    return worksFrom(rules, spiffeId, address, now);
  }

  missesNetworks(spiffeId: string, address: string): boolean {
    if (this.#table.withNetworks.size === 0) return false;
    const mine = this.#identity(spiffeId);
    if (mine === undefined || !this.#hasNetworks(mine)) return false;
    const allows = [...mine]
      .map((index) => this.#table.rule(index))
      .filter(({ effect }) => effect === 'allow');
    const tied = allows.flatMap(({ dynamic }) => dynamic?.networks ?? []);
    return tied.length > 0 && !tied.some((networks) => networks.has(address) === true);
  }

  #hasNetworks(rules: ReadonlySet<number>): boolean {
    return this.#isTied.getOrInsertComputed(rules, () => !rules.isDisjointFrom(this.#table.withNetworks));
  }

  ownRules(spiffeId: string, identity: IdentityInputs): OwnRule[] {
    return [...(this.#identity(spiffeId) ?? [])]
      .sort((a, b) => a - b)
      .map((index) => this.#table.rule(index))
      .filter(({ effect }) => effect === 'allow')
      .map(({ id, keys, operations, dynamic }) => ({
        id,
        keys: keys.map(({ text }) => text),
        operations: [...operations],
        missing: dynamic?.identityGaps({ spiffeId }, identity) ?? [],
      }));
  }

  decideMethod(query: MethodQuery): MethodDecision {
    const id = spiffeIdOrUndefined(query.spiffeId);
    if (id === undefined || id.segments.length === 0) return this.#defaultDeny;
    const found = this.#byMember.find(spiffeIdSegments(id));
    const role = this.#roles.find(
      ({ methods }, i) => found.has(i) && methods.some((method) => roleMethodMatches(method, query.method)),
    );
    if (found.size === 0) return this.#defaultDeny;
    if (role === undefined) {
      return { ...this.#defaultDeny, isMember: true, roles: this.#roles.filter((_, i) => found.has(i)) };
    }
    const { scope, tenant } = role;
    return { effect: 'allow', rule: role.id, policyHash: this.hash, scope, ...(tenant && { tenant }) };
  }

  ownRoles(spiffeId: string): string[] {
    const id = spiffeIdOrUndefined(spiffeId);
    if (id === undefined || id.segments.length === 0) return [];
    const found = this.#byMember.find(spiffeIdSegments(id));
    return this.#roles.filter((_, i) => found.has(i)).map((role) => role.id);
  }

  usableOperations(spiffeId: string, key: string, subject?: string): readonly Operation[] {
    if (subject !== undefined) {
      const theirs = this.usableOperations(subject, key);
      return this.usableOperations(spiffeId, key).filter((operation) => theirs.includes(operation));
    }
    const pair = this.#pair(spiffeId, key);
    if (pair === undefined) return NO_OPERATIONS;
    // A key is visible to a workload that could use it at some time. Only an unconditional denial hides it.
    pair.usable ??= Object.freeze(
      OPERATIONS.filter((operation) => {
        if (operation === 'random' && key !== '') return false;
        const algorithms = operation === 'random' ? [''] : OPERATION_ALGORITHMS[operation];
        return algorithms.some((algorithm) => {
          if (this.#evadesGuessLimit(key, operation, algorithm)) return false;
          const plan = this.#plan(pair, operation, algorithm);
          return plan.decision === undefined ? plan.allows.length > 0 : plan.decision.effect === 'allow';
        });
      }),
    );
    return pair.usable;
  }

  keyPatterns(spiffeId: string): readonly Pattern[] {
    const patterns = new Map<string, Pattern>();
    for (const index of this.#identity(spiffeId) ?? []) {
      const { effect, keys } = this.#table.rule(index);
      if (effect !== 'allow') continue;
      for (const pattern of keys) patterns.set(pattern.text, pattern);
    }
    return [...patterns.values()];
  }

  isClaimable(key: string): boolean {
    return this.#loaded.rules
      .filter(({ effect, operations }) => effect === 'allow' && operations.includes('claim-key'))
      .some(({ keys }) => keys.some((pattern) => matchesPattern(pattern, key.split('/'))));
  }

  takesRawSigning(key: string): boolean {
    const known = this.#takesRaw.get(key);
    if (known !== undefined) return known;
    if (!isKeyName(key)) return false;
    const takes = this.#byTypedKey.find(key.split('/')).size === 0;
    this.#takesRaw.set(key, takes);
    return takes;
  }

  hasSignRule(key: string): boolean {
    return this.#allowRulesOf(key).some(({ operations }) => operations.includes('sign'));
  }

  mayBeIssuer(key: string): boolean {
    const rules = this.#allowRulesOf(key);
    if (rules.some(({ operations }) => operations.includes('sign-certificate'))) return true;
    const withQuorum = rules.filter(({ dynamic }) => dynamic?.quorum !== undefined);
    return withQuorum.flatMap(({ operations }) => operations).every((one) => PURPOSE_OF[one] !== 'sign');
  }

  quorumsOnKey(key: string): ReturnType<PolicySet['quorumsOnKey']> {
    return this.#allowRulesOf(key).flatMap(({ dynamic }) => dynamic?.quorum ?? []);
  }

  #allowRulesOf(key: string) {
    const rules = [...this.#byKey.find(key.split('/'))].map((index) => this.#table.rule(index));
    return rules.filter(({ effect }) => effect === 'allow');
  }

  jwtNotBefore(spiffeId: string, key: string, subject?: string): JwtNotBefore {
    const ids = subject === undefined ? [spiffeId] : [spiffeId, subject];
    const asked = ids.flatMap((id) => {
      const all = this.#pair(id, key)?.rules ?? [];
      const rules = all.filter(
        ({ effect, operations }) => effect === 'allow' && operations.includes('sign-jwt'),
      );
      // Beside an enforced rule, a dry run must not change the token.
      const enforced = rules.filter(({ loaded }) => !isDryRun(loaded));
      return (enforced.length > 0 ? enforced : rules).flatMap(({ dynamic }) => dynamic?.jwtNotBefore ?? []);
    });
    return asked.includes('now') && !asked.includes('none') ? 'now' : 'none';
  }

  weight(spiffeId: string): number {
    if (this.#weights.length === 0) return DEFAULT_WEIGHT;
    const known = this.#weightOf.get(spiffeId);
    if (known !== undefined) return known;
    const id = spiffeIdOrUndefined(spiffeId);
    if (id === undefined) return DEFAULT_WEIGHT;
    const found = [...this.#byWeighted.find(spiffeIdSegments(id))].map(
      (i) => this.#weights[i] ?? DEFAULT_WEIGHT,
    );
    const weight = found.length === 0 ? DEFAULT_WEIGHT : Math.min(...found);
    this.#weightOf.set(spiffeId, weight);
    return weight;
  }

  groupMembers(group: string): ReadonlySet<string> {
    return this.#groups.get(group) ?? EMPTY_SET;
  }

  isOwnRequest(approver: string, spiffeId: string): boolean {
    const patterns = this.#requestsAs.get(approver);
    const id = spiffeIdOrUndefined(spiffeId);
    if (patterns === undefined || id === undefined) return true;
    return patterns.some((pattern) => matchesPattern(pattern, spiffeIdSegments(id)));
  }

  authorityOf(rule: string, spiffeId: string, key: string): string {
    return authorityOf(this.#loaded, rule, spiffeId, key);
  }

  ruleDescription(rule: string): string {
    return this.#loaded.ruleDescriptions.get(rule) ?? '';
  }

  lifecycleQuorum(method: string, key: string): ReturnType<PolicySet['lifecycleQuorum']> {
    return lifecycleQuorumOf(this.#loaded, method, key);
  }

  certificateProfile(id: string): CertificateProfile | undefined {
    return this.#profiles.get(id);
  }

  #plan(pair: PairRules, operation: Operation, algorithm: string): Plan {
    let byAlgorithm = pair.plans.get(operation);
    const known = byAlgorithm?.get(algorithm);
    if (known !== undefined) return known;
    const rules = pair.rules.filter((rule) => appliesToOperation(rule, operation, algorithm));
    const plan = this.#makePlan(rules, pair, operation);
    // Callers choose these strings, so cache only known values.
    if (KNOWN_ALGORITHMS.has(algorithm) && OPERATIONS.includes(operation)) {
      if (byAlgorithm === undefined) {
        byAlgorithm = new Map();
        pair.plans.set(operation, byAlgorithm);
      }
      byAlgorithm.set(algorithm, plan);
    }
    return plan;
  }

  /** Returns undefined if no rule applies. An empty key selects the `random` rules. */
  #pair(spiffeId: string, key: string): PairRules | undefined {
    // The cache key is unambiguous: only well-formed names are cached, and they contain no spaces.
    const name = `${spiffeId} ${key}`;
    const known = this.#pairs.get(name);
    if (known !== undefined) return known;
    if (key !== '' && (!isKeyName(key) || isReservedKeyName(key))) return undefined;
    const mine = this.#identity(spiffeId);
    if (mine === undefined || mine.size === 0) return undefined;
    const rules = this.#candidates(mine, key).sort(
      (a, b) =>
        Number(a.effect === 'allow') - Number(b.effect === 'allow') ||
        (a.effect === 'allow' ? byRank(a, b) : 0) ||
        compareText(a.id, b.id),
    );
    if (rules.length === 0) return undefined;
    const pair: PairRules = { rules, plans: new Map(), usable: undefined };
    this.#pairs.set(name, pair);
    return pair;
  }

  #candidates(mine: ReadonlySet<number>, key: string): CompiledRule[] {
    const candidates: CompiledRule[] = [];
    if (key === '') {
      for (const index of mine) {
        const rule = this.#table.rule(index);
        if (rule.operations.includes('random')) candidates.push(rule);
      }
      return candidates;
    }
    const ofKey = this.#byKey.find(key.split('/'));
    const [fewer, more] = ofKey.size < mine.size ? [ofKey, mine] : [mine, ofKey];
    for (const index of fewer) if (more.has(index)) candidates.push(this.#table.rule(index));
    return candidates;
  }

  #identity(spiffeId: string): ReadonlySet<number> | undefined {
    const known = this.#identities.get(spiffeId);
    if (known !== undefined) return known;
    const id = spiffeIdOrUndefined(spiffeId);
    if (id === undefined || id.segments.length === 0) return undefined;
    const rules = this.#byWorkload.find(spiffeIdSegments(id));
    this.#identities.set(spiffeId, rules);
    return rules;
  }
}

// Compares by code unit, so the order does not depend on the locale.
function compareText(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}
