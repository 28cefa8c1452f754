/** Loads a policy file into validated rules, collecting errors and warnings with their positions in one pass. */

import { LRUCache } from 'lru-cache';
import type { CertificateProfile, Limit } from '../decision.ts';
import { parseDuration } from '../names/duration.ts';
import type { Approver, Governance } from '../quorum.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import type { CalendarDates } from '../rule/calendar-dates.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import { type Pattern, parseSpiffeIdPattern } from '../rule/pattern.ts';
import { MAX_CLOCK_UNCERTAINTY_MS } from '../rule/windows.ts';
import type { PolicyDocument } from '../schema/schema.ts';
import { roleMethodMatches } from '../schema/vocabulary.ts';
import { type Finding, issuesOf, withLikelyCauses } from '../source/finding.ts';
import { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource, type SourceIssue } from '../source/source-issue.ts';
import { isIdOf, type Tenant } from '../tenant.ts';
import { type ComposedPolicy, composePolicy, type PolicyFileNames } from '../tenants/compose.ts';
import { checkIdentities } from '../tenants/load-tenants.ts';
import { loadNamedLimits } from '../terms/load-limit.ts';
import { loadDates } from '../terms/load-schedule.ts';
import type { RuleContext } from '../terms/term.ts';
import { checkAlternatives } from './check-alternatives.ts';
import { checkDenials } from './check-denials.ts';
import { checkGuessLimits } from './check-guess-limits.ts';
import { checkHardwarePins } from './check-hardware-pins.ts';
import { checkMissedRequests } from './check-missed-requests.ts';
import { checkMisspeltKeys } from './check-misspelt-keys.ts';
import { checkOverlaps } from './check-overlaps.ts';
import { checkPublishedKeys } from './check-published-keys.ts';
import { checkRunClaims } from './check-run-claims.ts';
import { checkTimes } from './check-times.ts';
import { RuleCompactor } from './compact-rules.ts';
import type { CountHistory } from './counts.ts';
import { checkUnguardedMethods } from './lifecycle-guards.ts';
import { loadLimitUsers } from './limit-users.ts';
import { type KnownNames, lintRules } from './lint-rules.ts';
import { type LoadedKeyTerms, loadKeyTerms } from './load-keys.ts';
import { loadProfile } from './load-profile.ts';
import {
  ApproverDirectory,
  checkLifecycleCallers,
  type LoadedLifecycleRule,
  loadLifecycle,
} from './load-quorum.ts';
import {
  ADMINISTRATORS_ROLE,
  administratorRole,
  checkScopes,
  checkSeparation,
  type LoadedRole,
  loadRole,
  tenantRole,
} from './load-roles.ts';
import { type LoadedRule, loadRule } from './load-rule.ts';
import { checkPeople } from './people.ts';

export interface PolicyOptions extends KnownNames, PolicyFileNames {
  /** The administrators' SPIFFE IDs from lastmile.yaml. Each may call every Admin and Audit method. */
  readonly administrators?: readonly string[] | undefined;
  /** Unix milliseconds. If set, expired rules warn, and a dry run that has ended or ends too late is an error. */
  readonly now?: number | undefined;
  /** True for a policy that is or was active, whose findings are all tolerated. For a change, see change.ts. */
  readonly isInForce?: boolean | undefined;
  /** True if a rule may need a source that `evidenceSources` lacks. The findings about the others are still reported. */
  readonly mayLackSources?: boolean | undefined;
  /** A broker's record of its earlier policies, against which a change is checked. */
  readonly countHistory?: CountHistory | undefined;
}

interface LoadedWeight {
  readonly workloads: readonly Pattern[];
  readonly weight: number;
}

/** A validated policy, as plain data that can cross threads. */
export interface LoadedPolicy {
  readonly issues: readonly SourceIssue[];
  readonly warnings: readonly SourceIssue[];
  /** How many more warnings there are, if any. */
  readonly omittedWarnings?: number | undefined;
  /** The findings that did not refuse the policy, because it is active or the active one has them too. */
  readonly tolerated: readonly Finding[];
  readonly rules: readonly LoadedRule[];
  readonly roles: readonly LoadedRole[];
  readonly weights: readonly LoadedWeight[];
  readonly certificateProfiles: readonly CertificateProfile[];
  readonly approvers: readonly Approver[];
  readonly groups: ReadonlyMap<string, readonly string[]>;
  readonly governance: Governance | undefined;
  readonly lifecycle: readonly LoadedLifecycleRule[];
  readonly keys: readonly LoadedKeyTerms[];
  readonly tenants: readonly Tenant[];
  /** The tenants' rules whose overlaps with the platform's still last. Undefined if only the text is known. */
  readonly lasting?: ReadonlySet<string> | undefined;
  /** Maps rule ids to `owner`, for the rules that set it. */
  readonly ruleOwners: ReadonlyMap<string, string>;
  /** Maps rule ids to `description`, for the rules that approvers see. */
  readonly ruleDescriptions: ReadonlyMap<string, string>;
  /** Includes those that no rule lists. */
  readonly namedLimits: readonly Limit[];
  /** Maps each named limit to the sorted ids of the rules that share it. */
  readonly limitUsers: ReadonlyMap<string, readonly string[]>;
  readonly maxClockDoubtMs: number;
}

/** Enough for ten thousand rules, each with a window, limits and a condition. */
export const MAX_POLICY_BYTES = 8 * 1024 * 1024;
const EXPRESSION_CACHE_SIZE = 64;

/** Loads a policy. It never throws for bad input: the result then has `issues`, and no rules or roles. */
export function loadPolicy(bytes: Uint8Array, options: PolicyOptions = {}): LoadedPolicy {
  return loadComposed(composePolicy(bytes, options, MAX_POLICY_BYTES), options);
}

/** Loads the result of `composePolicy`, for callers that also need the document as written. */
export function loadComposed(composed: ComposedPolicy, options: PolicyOptions = {}): LoadedPolicy {
  const loaded = loadWithFindings(composed, options);
  if (options.isInForce === true || loaded.tolerated.length === 0) return loaded;
  return refusedPolicy(issuesOf(loaded.tolerated));
}

export function refusedPolicy(issues: readonly SourceIssue[]): LoadedPolicy {
  return {
    issues,
    warnings: [],
    tolerated: [],
    rules: [],
    roles: [],
    weights: [],
    certificateProfiles: [],
    approvers: [],
    groups: new Map(),
    governance: undefined,
    lifecycle: [],
    keys: [],
    tenants: [],
    ruleOwners: new Map(),
    ruleDescriptions: new Map(),
    limitUsers: new Map(),
    namedLimits: [],
    maxClockDoubtMs: 0,
  };
}

/** Leaves every finding in `tolerated`, for the caller to judge. */
export function loadWithFindings(composed: ComposedPolicy, options: PolicyOptions): LoadedPolicy {
  if (!composed.ok) return refusedPolicy(composed.issues);

  const report = new Report(composed.places, options.isInForce === true);
  const { document, tenants } = composed;
  const tenantOf = (id: string): Tenant | undefined => tenants.find((tenant) => isIdOf(tenant, id));
  const operators = [
    ...administratorRole(options.administrators ?? [], report),
    ...document.roles.map((role, i) => loadRole(role, ['roles', i], report)),
  ];
  const roles = [...operators, ...tenants.map(tenantRole)];
  const certificateProfiles = document.certificateProfiles.map((written, i) => {
    const profile = loadProfile(written, ['certificateProfiles', i], report);
    const keyPrefix = tenantOf(profile.id)?.prefix;
    return keyPrefix === undefined ? profile : { ...profile, keyPrefix };
  });
  const approvers = new ApproverDirectory(document, report);
  const calendars = loadCalendars(document.calendars, report);
  const limits = loadNamedLimits(document.limits, report);
  // Give the platform and each tenant only their own profile ids and limits, because errors list them.
  const contextOf = (tenant: Tenant | undefined): RuleContext => ({
    approvers,
    sources: options.mayLackSources ? undefined : options.evidenceSources,
    calendars,
    profiles: new Set(certificateProfiles.map(({ id }) => id).filter((id) => tenantOf(id) === tenant)),
    limits: new Map([...limits].filter(([name]) => tenantOf(name) === tenant)),
    now: options.now,
    isTenant: tenant !== undefined,
    report,
    expressions: new LRUCache({ max: EXPRESSION_CACHE_SIZE }),
  });
  const context = contextOf(undefined);
  const contexts = new Map<Tenant | undefined, RuleContext>(tenants.map((one) => [one, contextOf(one)]));
  const compactor = new RuleCompactor();
  const rules = document.rules.map((rule, i) =>
    compactor.compact(loadRule(rule, i, contexts.get(tenantOf(rule.id)) ?? context)),
  );
  // Returns the identities that may call a method. A tenant's owners count only for that tenant's rules.
  // A reader of an active policy may not know the administrators, who may be the only callers that can meet a quorum.
  const areCallersKnown = options.isInForce !== true || options.administrators !== undefined;
  const callerRoles = areCallersKnown ? roles : [];
  const callers = (method: string, rule = ''): readonly Pattern[] =>
    callerRoles.flatMap(({ members, methods, tenant }) =>
      (tenant === undefined || isIdOf(tenant, rule)) && methods.some((one) => roleMethodMatches(one, method))
        ? members
        : [],
    );
  const lifecycle = loadLifecycle(document.lifecycle, approvers, callers, report);
  const keys = loadKeyTerms(document.keys, context);
  const governance = loadGovernance(document, approvers, callers, report);
  checkIds(document, report);
  checkProfileIds(document, report);
  const weights = document.weights.map(({ workloads, weight }, i) => ({
    workloads: loadPatterns(workloads, parseSpiffeIdPattern, ['weights', i, 'workloads'], report),
    weight,
  }));
  const maxClockDoubtMs = loadClock(document, report);
  if (report.issues.length === 0 && tenants.length > 0) {
    const allowing = rules.filter(({ id, effect }) => effect === 'allow' && tenantOf(id) === undefined);
    const workloads = [...new Set(allowing.flatMap((rule) => rule.workloads))];
    checkIdentities(tenants, { operators: operators.flatMap(({ members }) => members), workloads }, report);
  }
  if (report.issues.length === 0) {
    checkScopes(operators, report);
    checkSeparation(roles, rules, report);
    if (options.peoplePrefix !== undefined) checkPeople(document, options.peoplePrefix, report);
    checkAlternatives(document.rules, rules, tenantOf, report);
    checkGuessLimits(keys, rules, report);
    checkPublishedKeys(keys, rules, report);
    checkRunClaims(rules, approvers, options.evidenceSources, report);
    checkHardwarePins(rules, options.evidenceSources, report);
  }
  if (report.issues.length > 0) return refusedPolicy(withLikelyCauses(report.issues, composed.nearMisses));
  checkOverlaps(rules, tenantOf, options.now, report);
  checkUnguardedMethods(lifecycle, tenantOf, report);
  if (options.administrators !== undefined) checkLifecycleCallers(lifecycle, approvers, callers, report);
  checkTimes({ rules, limits, keys }, options.now, report);
  checkMissedRequests(rules, options.trustDomains, tenantOf, report);
  if (options.knownKeys !== undefined) checkMisspeltKeys(rules, options.knownKeys, tenantOf, report);
  const limitUsers = loadLimitUsers([...limits.keys()], rules, report);
  lintRules(rules, { ...options, tenantOf, report });
  checkDenials(rules, tenants, options.now, report);
  return {
    issues: [],
    warnings: report.warnings,
    omittedWarnings: report.omittedWarnings || undefined,
    tolerated: [...composed.nearMisses, ...report.findings],
    rules,
    roles,
    weights,
    certificateProfiles,
    approvers: approvers.approvers,
    groups: approvers.groups,
    governance,
    lifecycle,
    keys,
    tenants,
    ruleOwners: new Map(
      document.rules.flatMap(({ id, owner }) => (owner === undefined ? [] : [[id, owner]])),
    ),
    ruleDescriptions: new Map(
      [...document.rules, ...document.lifecycle].flatMap(({ id, quorum, description }) =>
        quorum === undefined || description === undefined ? [] : [[id, description]],
      ),
    ),
    limitUsers,
    namedLimits: [...limits.values()],
    maxClockDoubtMs,
  };
}

function loadCalendars(
  calendars: PolicyDocument['calendars'],
  report: Report,
): ReadonlyMap<string, readonly CalendarDates[]> {
  return new Map(
    Object.entries(calendars).map(([name, texts]) => [name, loadDates(texts, ['calendars', name], report)]),
  );
}

function checkProfileIds(document: PolicyDocument, report: Report): void {
  const ids = new Set<string>();
  for (const [i, { id }] of document.certificateProfiles.entries()) {
    if (ids.has(id))
      report.refuse(['certificateProfiles', i, 'id'], `the id ${quoteSource(id)} is already used`);
    ids.add(id);
  }
}

function loadClock(document: PolicyDocument, report: Report): number {
  const maxUncertaintyMs = parseDuration(document.clock.maxDoubt) ?? 0;
  if (maxUncertaintyMs > MAX_CLOCK_UNCERTAINTY_MS) {
    report.refuse(
      ['clock', 'maxDoubt'],
      '`clock.maxDoubt` must be at most 5m: time windows cannot be enforced with a less accurate clock',
    );
  }
  return maxUncertaintyMs;
}

function loadGovernance(
  { governance }: PolicyDocument,
  approvers: ApproverDirectory,
  callers: (method: string) => readonly Pattern[],
  report: Report,
): Governance | undefined {
  if (governance === undefined) return undefined;
  const before = report.issues.length;
  const { approvals, groups, all, any, waitMs, withinMs, methods } = approvers.quorum(
    governance,
    ['governance'],
    callers('Admin.ActivatePolicy'),
    report,
  );
  if (report.issues.length === before) approvers.checkIdentified(GOVERNANCE_RULE, groups, report);
  return {
    approvals,
    groups,
    ...(all && { all }),
    ...(any && { any }),
    ...(waitMs !== undefined && { waitMs }),
    withinMs,
    methods,
  };
}

function checkIds({ roles, rules, lifecycle, keys }: PolicyDocument, report: Report): void {
  const places = new Map<string, string>();
  const note = (id: string, path: YamlPath, place: string): void => {
    const earlier = places.get(id);
    if (id === ADMINISTRATORS_ROLE) {
      report.refuse(
        path,
        `the id \`${ADMINISTRATORS_ROLE}\` is reserved for the administrators of lastmile.yaml; choose another`,
      );
    } else if (id === GOVERNANCE_RULE) {
      report.refuse(
        path,
        `the id \`${GOVERNANCE_RULE}\` is reserved for the \`governance\` section; choose another`,
      );
    } else if (earlier !== undefined)
      report.refuse(path, `the id ${quoteSource(id)} is already used by ${earlier}`);
    else places.set(id, place);
  };
  for (const [i, role] of roles.entries()) note(role.id, ['roles', i, 'id'], `roles[${i}]`);
  for (const [i, rule] of rules.entries()) note(rule.id, ['rules', i, 'id'], `rules[${i}]`);
  for (const [i, rule] of lifecycle.entries()) note(rule.id, ['lifecycle', i, 'id'], `lifecycle[${i}]`);
  for (const [i, terms] of keys.entries()) note(terms.id, ['keys', i, 'id'], `keys[${i}]`);
}
