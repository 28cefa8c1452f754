/** Loads approvers, groups, quorums and `lifecycle` rules. Rejects a quorum that cannot be met or counts a person twice. */

import { parseDuration } from '../names/duration.ts';
import {
  APPROVAL_METHODS,
  type ApprovalMethod,
  type Approver,
  type ApproverKey,
  type Quorum,
} from '../quorum.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import {
  type Pattern,
  parseKeyPattern,
  parseSpiffeIdPattern,
  patternCovers,
  patternsOverlap,
} from '../rule/pattern.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import { seatsMet } from '../rule/seats.ts';
import { DEFAULT_QUORUM_USES } from '../schema/defaults.ts';
import {
  type ApproverDocument,
  type GovernanceDocument,
  type LifecycleDocument,
  type LifecycleMethod,
  NONE,
  unlessNone,
} from '../schema/quorum-schema.ts';
import type { PolicyDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { nearestName, quoteSource } from '../source/source-issue.ts';
import { isIdOf } from '../tenant.ts';
import { ApproverKeyError, readApproverKey } from './approver-key.ts';
import { loadSeats } from './load-seats.ts';

export interface LoadedLifecycleRule {
  readonly id: string;
  readonly methods: readonly LifecycleMethod[];
  /** Only declares the author's intent. */
  readonly exceptMethods?: readonly LifecycleMethod[];
  /** Undefined matches every key, including the broker's own. */
  readonly keys: readonly Pattern[] | undefined;
  readonly quorum: Quorum;
}

/** The fields of every quorum, plus the optional ones that only key use rules have. */
type QuorumFields = GovernanceDocument & {
  readonly uses?: number;
  readonly blind?: boolean;
  readonly presence?: 'required' | 'none';
  readonly bind?: readonly string[] | typeof NONE | undefined;
  readonly covers?: Quorum['covers'];
  readonly emergency?: boolean;
};

const MIN_WITHIN_MS = 60_000;
const MAX_WITHIN_MS = 30 * 86_400_000;

export class ApproverDirectory {
  readonly approvers: readonly Approver[];
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** For each approver id, the SPIFFE ID patterns under which that person makes requests. */
  readonly #requestsAs = new Map<string, readonly Pattern[]>();
  readonly #byId: ReadonlyMap<string, Approver>;

  constructor(document: PolicyDocument, report: Report) {
    this.approvers = document.approvers.map((one, i) => this.#loadApprover(one, ['approvers', i], report));
    this.#byId = new Map(this.approvers.map((one) => [one.id, one]));
    checkDistinct(this.approvers, this.#requestsAs, document, report);
    this.groups = loadGroups(document.groups, this.#byId, report);
  }

  #loadApprover(one: ApproverDocument, path: YamlPath, report: Report): Approver {
    const spiffeId = unlessNone(one.spiffeId);
    const id = spiffeId === undefined ? undefined : spiffeIdOrUndefined(spiffeId);
    if (spiffeId !== undefined && (id === undefined || id.segments.length === 0)) {
      report.refuse(
        [...path, 'spiffeId'],
        `${quoteSource(spiffeId)} is not a SPIFFE ID with a path: write this person's SPIFFE ID, or \`none\` if they have none`,
      );
    }
    const also = loadPatterns(
      one.alsoRequestsAs ?? [],
      parseSpiffeIdPattern,
      [...path, 'alsoRequestsAs'],
      report,
    );
    const own: Pattern[] =
      id === undefined ? [] : [{ text: id.id, segments: [id.trustDomain, ...id.segments], exact: true }];
    this.#requestsAs.set(one.id, [...own, ...also]);
    return {
      id: one.id,
      keys: one.keys.map((key, i) => loadKey(key, [...path, 'keys', i], report)),
      spiffeId,
      ...(one.spiffeId === NONE && { hasNoSpiffeId: true }),
      alsoRequestsAs: one.alsoRequestsAs ?? [],
      ...(one.alsoActsAs && { alsoActsAs: one.alsoActsAs }),
    };
  }

  /** Reports a quorum that cannot be met. `requesters` are the identities that can request it; empty if unknown. */
  quorum(fields: QuorumFields, path: YamlPath, requesters: readonly Pattern[], report: Report): Quorum {
    const methods = APPROVAL_METHODS.filter((method) => fields.methods?.includes(method) ?? true);
    const withinMs = parseDuration(fields.within) ?? 0;
    if (withinMs < MIN_WITHIN_MS || withinMs > MAX_WITHIN_MS)
      report.refuse([...path, 'within'], `${quoteSource(fields.within)} is not between 1m and 30d`);
    const before = report.issues.length;
    const seats = loadSeats(fields, path, {
      groups: this.groups,
      methods,
      requesters,
      report,
      canSign: (id) => this.#canSign(id, methods),
      isOwn: (id, requester) => this.#isOwn(id, requester),
    });
    if (report.issues.length === before) {
      this.#warnOfUnusedMethods(fields.methods ?? [], seats.groups, [...path, 'methods'], report);
    }
    const bind = unlessNone(fields.bind);
    return {
      ...seats,
      ...(fields.wait !== undefined && {
        waitMs: loadWait(fields.wait, withinMs, [...path, 'wait'], report),
      }),
      withinMs,
      uses: fields.uses ?? DEFAULT_QUORUM_USES,
      methods,
      blind: fields.blind ?? false,
      withoutPresence: fields.presence === 'none',
      covers: fields.covers ?? 'act',
      ...(bind && { bind: [...new Set(bind)].sort() }),
      emergency: fields.emergency ?? false,
    };
  }

  /** Returns the member of `groups` who owns every one of the requesting identities, if there is one. */
  onlyRequester(groups: readonly string[], requesters: readonly Pattern[]): string | undefined {
    if (requesters.length === 0) return undefined;
    return [...this.#membersOf(groups)].find((id) => requesters.every((pattern) => this.#isOwn(id, pattern)));
  }

  /** Refuses each voter whose own requests the broker could not recognise. `rule` is `governance` or a lifecycle rule. */
  checkIdentified(rule: string, groups: readonly string[], report: Report): void {
    const voters = this.#membersOf(groups);
    for (const [i, { id, spiffeId, hasNoSpiffeId }] of this.approvers.entries()) {
      if (!voters.has(id) || spiffeId !== undefined || hasNoSpiffeId) continue;
      report.refuseIfNew(
        ['unidentified-approver', rule, `approver/${id}`],
        ['approvers', i, 'id'],
        `${quoteSource(id)} could approve their own requests under \`${rule}\`: add their \`spiffeId\`, or \`spiffeId: none\` if they have none`,
      );
    }
  }

  /** True if there are requesters, and each could meet the quorum only with their own vote. */
  needsOwnVote(quorum: Quorum, requesters: readonly Pattern[]): boolean {
    const directory = { groupMembers: (group: string) => this.#membersOf([group]) };
    const signers = [...this.#membersOf(quorum.groups)].filter((id) => this.#canSign(id, quorum.methods));
    const isStuck = (requester: Pattern): boolean =>
      !seatsMet(
        quorum,
        signers.filter((id) => !this.#isOwn(id, requester)),
        directory,
      );
    return requesters.length > 0 && requesters.every(isStuck);
  }

  #membersOf(groups: readonly string[]): ReadonlySet<string> {
    return new Set(groups.flatMap((group) => this.groups.get(group) ?? []));
  }

  #isOwn(id: string, requester: Pattern): boolean {
    return this.#requestsAs.get(id)?.some((pattern) => patternCovers(pattern, requester)) === true;
  }

  #canSign(id: string, methods: readonly ApprovalMethod[]): boolean {
    return this.#byId.get(id)?.keys.some((key) => methods.includes(key.method)) === true;
  }

  #warnOfUnusedMethods(
    methods: readonly ApprovalMethod[],
    groups: readonly string[],
    path: YamlPath,
    report: Report,
  ): void {
    const people = [...this.#membersOf(groups)];
    for (const [i, method] of methods.entries()) {
      if (!people.some((id) => this.#canSign(id, [method]))) {
        report.warn([...path, i], `no approver in ${groups.join(' and ')} has a key for \`${method}\``);
      }
    }
  }
}

function loadWait(wait: string, withinMs: number, at: YamlPath, report: Report): number {
  const waitMs = parseDuration(wait) ?? withinMs;
  if (waitMs % 1000 !== 0) report.refuse(at, `${quoteSource(wait)} is not a whole number of seconds`);
  if (waitMs >= withinMs) {
    report.refuse(
      at,
      `${quoteSource(wait)} is not shorter than \`within\`, which must cover the votes, the wait and the use`,
    );
  }
  return waitMs;
}

function loadKey(
  { method, publicKey, credentialId }: ApproverDocument['keys'][number],
  path: YamlPath,
  report: Report,
): ApproverKey {
  let key: ApproverKey;
  if (method === 'webauthn') {
    if (credentialId === undefined)
      report.refuse([...path, 'credentialId'], '`credentialId` is required for `method: webauthn`');
    key = { method, publicKey, credentialId: credentialId ?? '' };
  } else {
    if (credentialId !== undefined)
      report.refuseAtKey([...path, 'credentialId'], '`credentialId` is for `method: webauthn` only');
    key = { method, publicKey };
  }
  try {
    return readApproverKey(key).key;
  } catch (error) {
    if (!(error instanceof ApproverKeyError)) throw error;
    if (method !== 'webauthn' || credentialId !== undefined)
      report.refuse([...path, 'publicKey'], `the key ${error.message}`);
    return key;
  }
}

/**
 * Two entries for one person would let that person approve twice. No quorum spans tenants, so keys are compared only within
 * one tenant or within the platform: a refusal would otherwise reveal who approves elsewhere.
 */
function checkDistinct(
  approvers: readonly Approver[],
  requestsAs: ReadonlyMap<string, readonly Pattern[]>,
  document: PolicyDocument,
  report: Report,
): void {
  const ids = new Map<string, string>();
  const keys = new Map<string, string>();
  const callers = new Map<string, string>();
  const credentials = new Map<string, string>();
  const accounts = new Map<string, string>();
  const tenantOf = (id: string): string => document.tenants.find((tenant) => isIdOf(tenant, id))?.id ?? '';
  for (const [i, { id, spiffeId, alsoActsAs = [] }] of approvers.entries()) {
    const path = ['approvers', i];
    const duplicate = ids.get(id.toLowerCase());
    if (duplicate === id) report.refuse([...path, 'id'], usedIdMessage(id));
    else if (duplicate !== undefined)
      report.refuse([...path, 'id'], `${quoteSource(id)} and ${quoteSource(duplicate)} differ only in case`);
    else ids.set(id.toLowerCase(), id);
    if (spiffeId !== undefined) {
      const other = callers.get(spiffeId);
      if (other !== undefined)
        report.refuse([...path, 'spiffeId'], samePersonMessage(id, other, 'this SPIFFE ID'));
      else callers.set(spiffeId, id);
    }
    for (const [k, { issuer, claim, value }] of alsoActsAs.entries()) {
      const holder = accounts.getOrInsert(
        JSON.stringify([tenantOf(id), issuer, claim, value.toLowerCase()]),
        id,
      );
      if (holder !== id)
        report.refuse([...path, 'alsoActsAs', k], samePersonMessage(id, holder, 'this account'));
    }
    // Use the keys as written. `loadKey` has already reported any that do not parse.
    for (const [k, key] of (document.approvers[i]?.keys ?? []).entries()) {
      const at = [...path, 'keys', k];
      // Sign-in finds an approver by credential ID, so that is unique across tenants. It is random, and unlike a key, not public.
      if (key.credentialId !== undefined) {
        const holder = credentials.get(key.credentialId) ?? id;
        credentials.set(key.credentialId, holder);
        if (tenantOf(holder) !== tenantOf(id))
          report.refuse(at, 'this `credentialId` cannot be used: create a new passkey for this approver');
      }
      for (const name of keyIdentifiers(key)) {
        const scoped = `${tenantOf(id)} ${name}`;
        const other = keys.get(scoped);
        if (other === undefined) keys.set(scoped, id);
        else if (other !== id || name.startsWith(`${key.method} `)) {
          report.refuse(
            at,
            other === id ? 'this key is listed twice' : samePersonMessage(id, other, 'this key'),
          );
          break;
        }
      }
    }
  }
  for (const [i, { id, spiffeId }] of approvers.entries()) {
    const caller = requestsAs.get(id)?.[0];
    if (spiffeId === undefined || caller === undefined) continue;
    const other = approvers.find(
      (one) =>
        one.id !== id &&
        one.spiffeId !== spiffeId &&
        requestsAs.get(one.id)?.some((pattern) => patternCovers(pattern, caller)) === true,
    );
    if (other !== undefined)
      report.refuse(['approvers', i, 'spiffeId'], samePersonMessage(id, other.id, 'this SPIFFE ID'));
  }
}

/** The loader merges no entries, because only the administrator knows whether they are one person's. */
function usedIdMessage(id: string): string {
  const samePerson = `for the same person's further device, move this entry's key to the \`keys\` of the first ${quoteSource(id)}`;
  return `the id ${quoteSource(id)} is already used: ${samePerson} and delete the rest; for another person, choose another id`;
}

function samePersonMessage(id: string, other: string, what: string): string {
  return `${what} already belongs to ${quoteSource(other)}: ${quoteSource(id)} would count the same person twice`;
}

/** For duplicate detection. Identifiers prefixed with the method also detect duplicates within one approver. */
function keyIdentifiers({
  method,
  publicKey,
  credentialId,
}: ApproverDocument['keys'][number]): readonly string[] {
  const key: ApproverKey =
    method === 'webauthn' ? { method, publicKey, credentialId: credentialId ?? '' } : { method, publicKey };
  try {
    const { identity } = readApproverKey(key);
    const names = [identity, `${method} ${identity}`];
    return method === 'webauthn' ? [...names, `webauthn credential ${credentialId}`] : names;
  } catch (error) {
    if (error instanceof ApproverKeyError) return [];
    throw error;
  }
}

function loadGroups(
  groups: PolicyDocument['groups'],
  approvers: ReadonlyMap<string, Approver>,
  report: Report,
): ReadonlyMap<string, readonly string[]> {
  const loaded = new Map<string, readonly string[]>();
  for (const [name, members] of Object.entries(groups)) {
    for (const [i, member] of members.entries()) {
      const path = ['groups', name, i];
      if (!approvers.has(member)) {
        const nearest = nearestName(member, [...approvers.keys()]);
        report.refuse(
          path,
          `there is no approver ${quoteSource(member)}`,
          nearest === undefined
            ? 'an id of `approvers`'
            : `an id of \`approvers\`; did you mean \`${nearest}\`?`,
        );
      } else if (members.indexOf(member) !== i) {
        report.refuse(path, `${quoteSource(member)} is listed twice in ${quoteSource(name)}`);
      }
    }
    loaded.set(name, members);
  }
  return loaded;
}

/** @param requesters returns the identities that may call a method; empty if unknown */
export function loadLifecycle(
  documents: readonly LifecycleDocument[],
  approvers: ApproverDirectory,
  requesters: (method: string, rule: string) => readonly Pattern[],
  report: Report,
): LoadedLifecycleRule[] {
  const rules = documents.map(
    ({ id, methods, 'except-methods': exceptMethods, keys, quorum }, i): LoadedLifecycleRule => {
      const path = ['lifecycle', i];
      return {
        id,
        methods: [...new Set(methods)],
        ...(exceptMethods && { exceptMethods }),
        keys: keys === undefined ? undefined : loadPatterns(keys, parseKeyPattern, [...path, 'keys'], report),
        quorum: approvers.quorum(
          quorum,
          [...path, 'quorum'],
          methods.flatMap((method) => requesters(method, id)),
          report,
        ),
      };
    },
  );
  for (const [i, rule] of rules.entries()) {
    approvers.checkIdentified(rule.id, rule.quorum.groups, report);
    const earlier = rules.slice(0, i).find((other) => overlaps(rule, other));
    if (earlier !== undefined) {
      report.refuse(
        ['lifecycle', i],
        `\`${rule.id}\` and \`${earlier.id}\` can match the same method and key: change \`methods\` or \`keys\` so that only one rule applies`,
      );
    }
  }
  return rules;
}

/** Refuses a rule under which nobody can get one of its methods approved, which would stop a rotation. */
export function checkLifecycleCallers(
  rules: readonly LoadedLifecycleRule[],
  approvers: ApproverDirectory,
  requesters: (method: string, rule: string) => readonly Pattern[],
  report: Report,
): void {
  for (const [i, { id, methods, quorum }] of rules.entries()) {
    for (const method of methods.filter((one) => approvers.needsOwnVote(quorum, requesters(one, id)))) {
      report.refuseIfNew(
        ['needs-own-vote', id, method],
        ['lifecycle', i, 'quorum'],
        `everyone who may call ${method} would need their own vote under \`${id}\`: add an approver to its groups, or give the method to someone else in \`roles\``,
      );
    }
  }
}

function overlaps(a: LoadedLifecycleRule, b: LoadedLifecycleRule): boolean {
  if (!a.methods.some((method) => b.methods.includes(method))) return false;
  if (a.keys === undefined || b.keys === undefined) return true;
  return a.keys.some((key) => b.keys?.some((other) => patternsOverlap(key, other)));
}
