/**
 * The table of a rule's fields, from which loading, evaluation, explanations, approvals and the diff derive. Its keys
 * come from the schema, so a field without a complete entry does not compile. See docs/contributing/extending.md.
 */

import { normalSpelling } from '../condition/spelling.ts';
import { isSameZone } from '../counting/calendar-period.ts';
import { ANY_REGION } from '../names/region.ts';
import { isAsStrong } from '../rule/identity-terms.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import { parseSpiffeIdPattern } from '../rule/pattern.ts';
import { DEFAULT_LIMIT_UNIT, DEFAULT_QUORUM_USES, DEFAULT_SSH_TYPE } from '../schema/defaults.ts';
import { unlessNone } from '../schema/quorum-schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { CONDITION } from './condition.ts';
import { CONTEXT } from './context.ts';
import {
  addedOr,
  backTo,
  type Direction,
  earlier,
  fewer,
  fewerGlobs,
  fewerKeys,
  fewerNetworks,
  fewerWorkloads,
  higher,
  later,
  lower,
  more,
  narrower,
  openLess,
  removedOr,
  safeIf,
  stricterCondition,
  turnedOff,
  turnedOn,
  unchanged,
  VOTES,
} from './direction.ts';
import { DRY_RUN } from './dry-run.ts';
import { EMERGENCY } from './emergency.ts';
import type { ComparedFields, FieldTable } from './entry.ts';
import { checkExpression } from './expressions.ts';
import { GUARDS } from './guards.ts';
import { IDENTITY } from './identity.ts';
import { LIMITS } from './limits.ts';
import { NETWORKS } from './networks.ts';
import { QUORUM } from './quorum.ts';
import { SCHEDULE } from './schedule.ts';
import { TYPED } from './typed.ts';
import { unlessSeatsImplied } from './written-seats.ts';

/** For a text that has several spellings. */
function onlyRespelt(isSame: (old: string, next: string) => boolean): Direction<string> {
  return safeIf((old, next) => old !== undefined && next !== undefined && isSame(old, next));
}

const sameExpression = onlyRespelt((old, next) => normalSpelling(old) === normalSpelling(next));

/** Terms are loaded in this order, and evaluated in this order within their stage. */
export const RULE_FIELDS = {
  id: { role: 'label', direction: ({ irrelevant }) => irrelevant },
  owner: { role: 'label', direction: ({ irrelevant }) => irrelevant },
  description: { role: 'label', direction: ({ irrelevant }) => irrelevant },
  'except-operations': { role: 'label', direction: ({ irrelevant }) => irrelevant },
  effect: { role: 'selector', direction: ({ withDefault }) => withDefault('allow', unchanged) },
  workloads: { role: 'selector', direction: () => fewerWorkloads },
  keys: { role: 'selector', direction: () => fewerKeys },
  operations: { role: 'selector', direction: () => fewer },
  algorithms: { role: 'selector', direction: () => addedOr(fewer) },
  'dormant-after': {
    role: 'setting',
    addingRestricts: false,
    keepsState: true,
    direction: () => addedOr(lower),
  },
  freshness: { role: 'setting', addingRestricts: true, keepsState: false, direction: () => addedOr(lower) },
  'other-regions': {
    role: 'setting',
    addingRestricts: false,
    keepsState: false,
    direction: () => narrower((wide) => wide === ANY_REGION),
  },
  alternatives: { role: 'setting', addingRestricts: false, keepsState: false, direction: () => fewer },
  windows: { term: SCHEDULE, addingRestricts: true, keepsState: false, direction: () => addedOr(openLess) },
  'not-before': { term: SCHEDULE, addingRestricts: true, keepsState: false, direction: () => addedOr(later) },
  'not-after': {
    term: SCHEDULE,
    addingRestricts: true,
    keepsState: false,
    direction: () => addedOr(earlier),
  },
  networks: {
    term: NETWORKS,
    addingRestricts: true,
    keepsState: false,
    direction: () => addedOr(fewerNetworks),
  },
  when: {
    term: CONDITION,
    addingRestricts: true,
    keepsState: false,
    checkSyntax(rule, at, context) {
      if (rule.when !== undefined) checkExpression(rule.when, 'condition', at, rule, context);
    },
    direction: () => addedOr(stricterCondition),
  },
  evidence: {
    term: IDENTITY,
    addingRestricts: true,
    keepsState: false,
    refuseInDenyRule: suggestWhen,
    // `admitsOtherEvidence` finds the stricter terms that another piece of evidence may meet.
    direction: ({ fields }) =>
      addedOr(
        fields({
          has: more,
          issuer: addedOr(fewer),
          strength: safeIf((old, next = 'said') => isAsStrong(next, old)),
          max_age: addedOr(lower),
          bearer: addedOr(unchanged),
        }),
      ),
  },
  statements: {
    term: IDENTITY,
    addingRestricts: false,
    keepsState: false,
    checkSyntax(rule, at, context) {
      for (const [i, { subject }] of (rule.statements ?? []).entries()) {
        checkExpression(subject, 'unique', [...at, i, 'subject'], rule, context);
      }
    },
    direction: ({ eachKept, fields }) =>
      eachKept(fields({ issuer: unchanged, subject: unchanged, max_age: addedOr(lower) })),
  },
  proof: { term: IDENTITY, addingRestricts: true, keepsState: false, direction: () => addedOr(unchanged) },
  subjects: {
    term: IDENTITY,
    addingRestricts: false,
    keepsState: false,
    refuseInDenyRule: suggestWhen,
    checkSyntax: ({ subjects = [] }, at, { report }) =>
      loadPatterns(subjects, parseSpiffeIdPattern, at, report),
    direction: () => addedOr(fewerWorkloads),
  },
  context: {
    term: CONTEXT,
    addingRestricts: false,
    keepsState: false,
    direction: ({ fields }) =>
      fields({
        require: more,
        tool: addedOr(fewerGlobs),
        artefact: addedOr(fewerGlobs),
        reason: addedOr(fewerGlobs),
        ticket: addedOr(fewerGlobs),
      }),
  },
  jwt: {
    term: TYPED,
    addingRestricts: false,
    keepsState: false,
    refuseInDenyRule: suggestWhen,
    direction: ({ fields }) =>
      fields({
        issuers: addedOr(fewerGlobs),
        subjects: addedOr(fewerGlobs),
        audiences: addedOr(fewerGlobs),
        types: addedOr(fewerGlobs),
        claims: addedOr(fewer),
        maxLifetime: addedOr(lower),
        // It also sets the default for requests under other rules.
        notBefore: unchanged,
        finishedPayload: turnedOff,
      }),
  },
  certificate: {
    term: TYPED,
    addingRestricts: false,
    keepsState: false,
    refuseInDenyRule: suggestWhen,
    direction: ({ fields }) => fields({ profiles: addedOr(fewer), maxLifetime: addedOr(lower) }),
  },
  dsse: {
    term: TYPED,
    addingRestricts: false,
    keepsState: false,
    refuseInDenyRule: suggestWhen,
    direction: ({ fields }) =>
      fields({
        payloadTypes: addedOr(fewerGlobs),
        predicateTypes: addedOr(fewerGlobs),
        subjects: addedOr(fewerGlobs),
      }),
  },
  ssh: {
    term: TYPED,
    addingRestricts: false,
    keepsState: false,
    refuseInDenyRule: suggestWhen,
    direction: ({ fields, withDefault }) =>
      removedOr(
        fields({
          principals: fewerGlobs,
          maxLifetime: lower,
          types: withDefault([DEFAULT_SSH_TYPE], fewer),
          keyIds: fewerGlobs,
          extensions: fewer,
          // Each one is both required and allowed.
          criticalOptions: unchanged,
        }),
      ),
  },
  limits: {
    term: LIMITS,
    addingRestricts: true,
    keepsState: true,
    direction: ({ eachKept, fields, irrelevant, withDefault }) =>
      eachKept(
        fields({
          max: lower,
          burst: addedOr(lower),
          // Another name may have another count. See `diff/newly-named-limits.ts` for the exception.
          name: unchanged,
          epoch: withDefault(1, unchanged),
          per: unchanged,
          zone: onlyRespelt(isSameZone),
          by: unchanged,
          unit: withDefault(DEFAULT_LIMIT_UNIT, unchanged),
          window: irrelevant,
        }),
      ),
  },
  guards: {
    term: GUARDS,
    addingRestricts: false,
    keepsState: true,
    direction: ({ eachKept, fields, withDefault }) =>
      eachKept(
        fields({ monotonic: sameExpression, unique: sameExpression, epoch: withDefault(1, unchanged) }),
      ),
  },
  quorum: {
    term: QUORUM,
    addingRestricts: true,
    keepsState: false,
    direction: ({ approvers, fields, withDefault }) =>
      addedOr(
        unlessSeatsImplied(
          fields({
            ...VOTES,
            approvals: higher,
            of: approvers,
            all: unchanged,
            any: unchanged,
            uses: withDefault(DEFAULT_QUORUM_USES, lower),
            blind: turnedOff,
            presence: backTo('required'),
            covers: backTo('act'),
            bind: (old, next) => more(unlessNone(old), unlessNone(next)),
            emergency: withDefault(false, unchanged),
          }),
        ),
      ),
  },
  // Adding `emergency` allows more beside a deny rule with `except-emergency`, which `gainedTerms` checks.
  emergency: { term: EMERGENCY, addingRestricts: false, keepsState: false, direction: () => turnedOn },
  'except-emergency': {
    term: EMERGENCY,
    addingRestricts: false,
    keepsState: false,
    direction: () => turnedOff,
  },
  until: {
    term: DRY_RUN,
    addingRestricts: false,
    keepsState: false,
    // A dry run starts at most 14 days before its end, so an earlier end can start it.
    direction: () => removedOr(unchanged),
  },
  mode: {
    term: DRY_RUN,
    addingRestricts: false,
    keepsState: false,
    unset: 'enforce',
    refuseInDenyRule: (_name, at, report) =>
      report.refuse(at, 'a deny rule is always enforced; remove `mode`'),
    direction: () => backTo('enforce'),
  },
} satisfies FieldTable<ComparedFields>;

function suggestWhen(name: string, at: YamlPath, report: Report): void {
  report.refuseAtKey(at, `a deny rule cannot have \`${name}\`; use \`when\` instead`);
}
