/** Decides whether a change of access affected one key's users, approvers, administrators or limits. */

import type { FactDifference } from '../../../../policy/diff/access-facts.ts';
import { namesIn } from '../../../../policy/diff/fact-sentences.ts';
import { isCaveat } from '../../../../policy/diff/logged-lines.ts';
import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import type { PolicyDocument } from '../../../../policy/load/policy-text.ts';
import { canonical } from '../../../../policy/names/canonical.ts';
import { ALL_OPERATIONS, OPERATIONS, PURPOSE_OF } from '../../../../policy/operations.ts';
import type { AccessModel } from '../../../../policy/review/access-model.ts';
import { matchesId } from '../../../../policy/review/frozen.ts';
import { type KeyAccess, managingMethods } from '../../../../policy/review/key-access.ts';
import { exactPattern } from '../../../../policy/review/people.ts';
import { parseCalendarDates } from '../../../../policy/rule/calendar-dates.ts';
import { matchesPattern, type Pattern } from '../../../../policy/rule/pattern.ts';
import { roleMethodMatches } from '../../../../policy/schema/vocabulary.ts';

/** Returns the part of an item's terms that applies to the key, or undefined if none does. */
type Projection = (terms: PolicyDocument) => unknown;

/** The fields of an entry of `keys` that limit the key's use or decide about its destruction. */
const KEY_TERMS = ['maxDecryptions', 'decryptionEpoch', 'retire', 'destroyAfter'];
/** The lines about these parts do not always show whether they apply to a key. */
const OPAQUE_LINE = /^(governance|lifecycle|tenant|calendar)\b|^(role|key) \S+ removed/;
const TITLE_LINE = /^(\w+ \S+ (added|removed|changed)\b|no difference$)/;
const REMOVED_RULE = /^rule \S+ removed/;
const LOSS_LINE = /^spiffe:.* loses /;
const WORD_SEPARATORS = /[\s"`,:;()[\]{}]+/;

/**
 * The names on which access to a key depends now. It also holds before each change that did not affect the key, so ask
 * it about changes newest first, and stop at the first that did.
 */
export class KeyScope {
  readonly #key: string;
  readonly #methods: readonly string[];
  readonly #operations: ReadonlySet<string>;
  readonly #rules: readonly LoadedRule[];
  readonly #roles: ReadonlySet<string>;
  readonly #groups: ReadonlySet<string>;
  readonly #approvers: ReadonlySet<string>;
  readonly #limits: ReadonlySet<string>;
  readonly #tenant: string;
  /** Those whose freeze changes who can use, approve or manage the key. */
  readonly #identities: readonly Pattern[];
  /** A logged line that has one of these words may be about the key. */
  readonly #words: ReadonlySet<string>;

  constructor(model: AccessModel, { key, tenant, approvals }: KeyAccess) {
    this.#key = key;
    this.#tenant = tenant;
    this.#methods = managingMethods(model, key);
    this.#operations = operationsOfPurpose(model, key);
    this.#rules = model
      .rulesFor(key)
      .filter(({ operations }) => operations.some((operation) => this.#operations.has(operation)));
    const roles = model.loaded.roles
      .filter((role) => role.tenant === undefined || role.tenant.id === tenant)
      .filter(({ methods }) => this.#managing(methods).length > 0);
    const guarding = new Set(approvals.map(({ rule }) => rule));
    const approvers = approvals.flatMap((approval) => approval.approvers);
    const quorums = model.policy.quorums.filter(({ rule }) => guarding.has(rule));
    this.#roles = new Set(roles.map(({ id }) => id));
    this.#groups = new Set(quorums.flatMap(({ quorum }) => quorum.groups));
    this.#approvers = new Set(approvers.map(({ id }) => id));
    const limits = this.#rules.flatMap(({ dynamic }) => dynamic?.limits ?? []);
    this.#limits = new Set(limits.flatMap(({ name }) => name ?? []));
    this.#identities = [
      ...this.#allowRules().flatMap(({ workloads }) => workloads),
      ...roles.flatMap(({ members }) => members),
      ...approvers.flatMap(({ spiffeId }) => exactPattern(spiffeId) ?? []),
    ];
    const ids = [...this.#rules.map(({ id }) => id), model.policy.keyTerms(key)?.id ?? key];
    const people = [...this.#roles, ...this.#groups, ...this.#approvers];
    this.#words = new Set([...ids, ...people, ...this.#limits, ...this.#methods, 'Admin.*']);
  }

  /** False if the complete lines of a policy's audit entry show that it left the key alone. It spares reading the texts. */
  mayBeAffectedBy(lines: readonly string[]): boolean {
    if (!lines.some((line) => TITLE_LINE.test(line))) return true;
    if (lines.some((line) => isCaveat(line) || OPAQUE_LINE.test(line))) return true;
    // Only the lines of who loses show a removed rule's keys, and there are none if another rule repeats it.
    const hasLoss = lines.some((line) => LOSS_LINE.test(line));
    if (!hasLoss && lines.some((line) => REMOVED_RULE.test(line))) return true;
    const words = lines.flatMap((line) => line.split(WORD_SEPARATORS));
    return words.some((word) => this.#words.has(word) || this.#matches(word));
  }

  isAffectedBy(difference: FactDifference): boolean {
    const { kind, name, who } = difference;
    switch (kind) {
      case 'administrator':
      case 'governance':
        return true;
      case 'role-member':
        return this.#roles.has(name);
      case 'tenant-owner':
        return name === this.#tenant;
      case 'approver':
        return this.#approvers.has(name);
      case 'group-member':
        return this.#groups.has(name);
      case 'role':
        return differs(difference, (terms) => this.#ofRole(terms));
      case 'tenant':
        return differs(difference, (terms) =>
          this.#key.startsWith(`${terms['prefix']}/`) ? terms : undefined,
        );
      case 'lifecycle':
        return differs(difference, ({ keys, ...rest }) =>
          this.#covers({ keys: keys ?? ['**'] }) ? rest : undefined,
        );
      case 'rule':
        return differs(difference, (terms) => this.#ofRule(terms));
      case 'setting':
        return this.#isAffectedBySetting(difference);
      case 'freeze':
        return this.#isAffectedByFreeze(name, who);
      default:
        return kind satisfies never;
    }
  }

  #allowRules(): LoadedRule[] {
    return this.#rules.filter(({ effect }) => effect === 'allow');
  }

  #managing(methods: readonly string[]): string[] {
    return this.#methods.filter((method) => methods.some((pattern) => roleMethodMatches(pattern, method)));
  }

  #matches(text: string): boolean {
    if (!text.includes('*')) return text === this.#key;
    return matchesPattern({ text, segments: text.split('/'), exact: false }, this.#key.split('/'));
  }

  #covers(terms: PolicyDocument): boolean {
    return namesIn(terms, 'keys').some((pattern) => this.#matches(pattern));
  }

  #ofRole(terms: PolicyDocument): unknown {
    const methods = this.#managing(namesIn(terms, 'methods'));
    return methods.length === 0 ? undefined : methods;
  }

  #ofRule(terms: PolicyDocument): unknown {
    const operations = namesIn(terms, 'operations').filter(
      (operation) => operation === ALL_OPERATIONS || this.#operations.has(operation),
    );
    if (operations.length === 0 || !this.#covers(terms)) return undefined;
    return { ...terms, keys: [], operations };
  }

  #ofKeyEntry(terms: PolicyDocument): unknown {
    const own = Object.entries(terms).filter(([field]) => KEY_TERMS.includes(field));
    return own.length > 0 && this.#covers(terms) ? Object.fromEntries(own) : undefined;
  }

  #isAffectedBySetting(difference: FactDifference): boolean {
    const [section, ...path] = difference.name.split('.');
    if (section === 'limits') return this.#limits.has(path.join('.'));
    if (section === 'keys') return differs(difference, (terms) => this.#ofKeyEntry(terms));
    return section === 'calendars' && difference.change === 'changed' && this.#usesCalendar(difference);
  }

  /** A loaded window keeps the dates of its calendars, and not their names. */
  #usesCalendar({ terms }: FactDifference): boolean {
    const dates = namesIn(terms, 'dates').map((text) => canonical(parseCalendarDates(text)));
    return this.#rules
      .flatMap(({ dynamic }) => dynamic?.schedule.windows ?? [])
      .some(({ except }) => new Set(except.map(canonical)).isSupersetOf(new Set(dates)));
  }

  /** The policy does not say whom the freeze of a token, a credential or a claim stops. */
  #isAffectedByFreeze(kind: string, subject: string): boolean {
    const terms = this.#allowRules().flatMap(({ dynamic }) => dynamic?.identity ?? []);
    switch (kind) {
      case 'key':
        return subject === this.#key;
      case 'rule':
        return this.#rules.some(({ id }) => id === subject);
      case 'approver':
        return this.#approvers.has(subject);
      case 'workload':
      case 'cut-off':
        return this.#identities.some((pattern) => matchesId(pattern, subject.replace(/@.*/, '')));
      case 'trust-domain':
        return this.#identities.some(({ segments }) => segments[0] === subject);
      case 'issuer':
        return terms.some(({ evidence }) => evidence?.issuers?.includes(subject));
      case 'subject':
        return terms.some(({ subjects }) => subjects?.some((pattern) => matchesId(pattern, subject)));
      default:
        return false;
    }
  }
}

/** A key without a usable version may have had any purpose. */
function operationsOfPurpose({ permissions }: AccessModel, key: string): Set<string> {
  const able = new Set(permissions.abilitiesOf(key).map(({ operation }) => operation));
  const purposes = new Set(OPERATIONS.filter((one) => able.has(one)).map((one) => PURPOSE_OF[one]));
  return new Set(OPERATIONS.filter((one) => purposes.size === 0 || purposes.has(PURPOSE_OF[one])));
}

function differs({ change, before, terms }: FactDifference, project: Projection): boolean {
  const now = terms && project(terms);
  if (change !== 'changed') return now !== undefined;
  return canonical(before && project(before)) !== canonical(now);
}
