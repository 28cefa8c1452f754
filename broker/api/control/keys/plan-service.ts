/** Implements the Admin RPCs for bulk rotation plans, which rotate every key that matches a set of selectors. */

import { randomBytes } from 'node:crypto';
import { requiredApprovalRules } from '../../../../policy/decide/rule-quorum.ts';
import type { PolicySet } from '../../../../policy/decision.ts';
import { parseInstant } from '../../../../policy/names/instant.ts';
import type { Clearance } from '../../../approvals/governed-change.ts';
import { commandName } from '../../../base/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { ForecastQuery, KeyForecast } from '../../../keys/rotation/bulk/forecast.ts';
import type { RotationPlans } from '../../../keys/rotation/bulk/rotation-plans.ts';
import { Selection } from '../../../keys/rotation/bulk/selectors.ts';
import type { RotationPlanSettings__Output } from '../../../proto/gen/lastmile/v1/RotationPlanSettings.ts';
import { type KeyChanges, plannedChanges } from '../../../state/tables/rotation-rows.ts';
import { withCallSignal } from '../../wire/call-signal.ts';
import type { OperatorClock } from '../clock-service.ts';
import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';
import type { TokenServices } from '../token-service.ts';
import { withKeyApproval } from './key-approval.ts';
import { type RotationServices, rotationDurations } from './key-rotation-service.ts';
import { nextSettings, onlyAlgorithm, requestedChanges, requireRoleFor } from './next-settings.ts';
import { describeForecast, describePlan } from './plan-description.ts';

export interface PlanServices
  extends RotationServices,
    Pick<TokenServices, 'keys' | 'freezes' | 'fitness' | 'tokenLoad'> {
  readonly plans: () => RotationPlans;
  readonly clock: OperatorClock;
}

type Member = Parameters<RotationPlans['add']>[1][number];

const START = 'Admin.StartRotationPlan';
/** Limits the total size of the key names in one audit entry and one approval request. */
const BATCH_BYTES = 12 * 1024;

export function servePlans({ serve, change, position }: OperatorMethods, services: PlanServices): void {
  const { plans, clock } = services;

  serve('Admin', 'PlanRotations', async (request, permission, call) => {
    const { question: query, settings } = parseSettings(
      request.settings,
      { by: operatorOf(permission), reason: '' },
      services,
    );
    const found = await withCallSignal(call, (signal) => plans().forecast(query, signal));
    return { forecast: describeForecast(found, settings.atMost, services) };
  });

  serve('Admin', 'StartRotationPlan', async (request, permission, call) => {
    requireReason(request.reason);
    const who = { by: operatorOf(permission), reason: request.reason };
    const {
      question: query,
      settings,
      deadline,
      wanted,
      requested,
    } = parseSettings(request.settings, who, services);
    requireRoleFor(requested, permission, services.policy());
    const found = await withCallSignal(call, (signal) => plans().forecast(query, signal));
    const { atMost } = settings;
    const { texts: selectors } = query.selection;
    const plan = {
      ...who,
      id: randomBytes(4).toString('hex'),
      selectors,
      startedAt: clock.now(),
      deadline,
      atMost,
      ...plannedChanges(shortest(requested)),
      isPaused: false,
    };
    const policy = services.policy();
    const notBegun = new Map<string, Failure>();
    let leafIndex: number | undefined;
    for (const batch of batches(found.keys, policy)) {
      const { key } = batch[0]!;
      const act = { ...wanted, keys: batch.map((one) => `${one.key}@${one.version}`) };
      const add = async ({ recheck }: Clearance): Promise<readonly string[]> => {
        const taken = await plans().add(plan, batch, () => {
          recheck();
          // The first key's rule authorised the batch. After a policy change, other keys may have other rules.
          if (services.policy() === policy) return;
          throw new Failure(
            'CONFLICT',
            'the policy changed while the plan was starting: start the plan again',
            { because: 'changed-concurrently' },
          );
        });
        if (taken.length === 0) throw concurrentRotation();
        return taken;
      };
      try {
        const done = await change(
          permission,
          { ...act, plan: plan.id, selectors, why: who.reason },
          (note) => withKeyApproval(services, permission, { method: START, key, wanted: act }, note, add),
          { key },
        );
        leafIndex = done.leafIndex;
        for (const one of batch)
          if (!done.value.includes(one.key)) notBegun.set(one.key, concurrentRotation());
      } catch (error) {
        // A refused batch does not stop the others.
        if (!(error instanceof Failure) || error.performed !== 'no') throw error;
        for (const one of batch) notBegun.set(one.key, error);
      }
    }
    if (leafIndex === undefined) throw notBegun.values().next().value ?? nothingSelected(found.keys);
    const keys = found.keys.map((one): KeyForecast => {
      const failure = one.rotation && notBegun.get(one.version.name);
      return failure === undefined
        ? one
        : { version: one.version, outlook: 'left-out', why: notStartedReason(failure) };
    });
    const forecast = describeForecast({ ...found, keys }, atMost, services);
    return { plan: plan.id, forecast, notBegun: notBegun.size, log: position(leafIndex) };
  });

  serve('Admin', 'ListRotationPlans', async ({ plan }, _permission, call) => {
    await withCallSignal(call, (signal) => plans().readHistory(signal));
    return {
      plans: (plan === '' ? plans().ids() : [plan]).map((id) =>
        describePlan(plans().progress(id), plan === '' ? 'in short' : 'with its keys'),
      ),
    };
  });

  for (const [method, verb] of [
    ['PauseRotationPlan', 'pause'],
    ['ResumeRotationPlan', 'resume'],
    ['CancelRotationPlan', 'cancel'],
  ] as const) {
    serve('Admin', method, async ({ plan, reason }, permission) => {
      requireReason(reason);
      const { leafIndex } = await change(permission, { plan: truncateForAudit(plan), why: reason }, () =>
        plans()[verb](plan),
      );
      return { plan: describePlan(plans().progress(plan), 'in short'), log: position(leafIndex) };
    });
  }
}

function parseSettings(
  settings: RotationPlanSettings__Output | null,
  who: { readonly by: string; readonly reason: string },
  services: PlanServices,
) {
  if (settings === null) throw new Failure('REQUEST_INVALID', 'a plan needs selectors');
  const { selectors, verifiersChecked, overruleWorkloads, noWait, withUnknown, again } = settings;
  const now = services.clock.now();
  const deadline = settings.deadline === '' ? 0 : parseInstant(settings.deadline);
  if (deadline === undefined) throw new Failure('REQUEST_INVALID', 'the deadline is not an RFC 3339 time');
  const times = rotationDurations(settings);
  const requested = requestedChanges(settings);
  const query: ForecastQuery = {
    selection: new Selection(
      selectors,
      now,
      new Map(services.keys.tokens.map(({ name, knownSerial }) => [name, knownSerial])),
    ),
    withUnknown,
    isAgain: again,
    requestFor: (key) => {
      const rules = rulesOf(key, services.policy());
      if (rules.length > 1) {
        throw new Failure(
          'POLICY_DENIED',
          'the steps of this operation need different approvers: add a lifecycle rule for Admin.RotateKey',
          { because: 'approval-terms' },
        );
      }
      const agreement = rules.length === 0 ? undefined : `needs approval under lifecycle rule ${rules[0]}`;
      const { changes, vouched } = nextSettings(services, key, requested, settings);
      return {
        ...who,
        ...times,
        ...vouched,
        changes,
        key,
        isUrgent: noWait,
        agreement,
      };
    },
  };
  const vouching = { verifiersChecked, overruleWorkloads };
  const wanted = {
    ...times,
    noWait,
    ...shortest(requested),
    ...(requested.algorithms !== undefined && vouching),
  };
  return { question: query, settings, deadline, wanted, requested };
}

function shortest(requested: KeyChanges): KeyChanges {
  const algorithm = onlyAlgorithm(requested);
  return algorithm === undefined ? requested : { algorithm };
}

function rulesOf(key: string, policy: PolicySet): readonly string[] {
  return requiredApprovalRules(policy, START, key).map(({ rule }) => rule);
}

/** Groups keys by lifecycle rule, one approval per batch. Sorting by name gives a retry the same request. */
function* batches(keys: readonly KeyForecast[], policy: PolicySet): Generator<readonly Member[]> {
  const members = keys.flatMap(({ version: { name, version }, rotation }, place) =>
    rotation === undefined ? [] : { key: name, version, place, rotation },
  );
  for (const group of Map.groupBy(members, ({ key }) => rulesOf(key, policy).join(' ')).values()) {
    let [batch, bytes] = [[] as Member[], 0];
    for (const member of group.sort((a, b) => (a.key < b.key ? -1 : 1))) {
      if (bytes > BATCH_BYTES) {
        yield batch;
        [batch, bytes] = [[], 0];
      }
      batch.push(member);
      bytes += `\\"${member.key}@${member.version}\\",`.length;
    }
    yield batch;
  }
}

function concurrentRotation(): Failure {
  return new Failure('CONFLICT', 'another rotation started concurrently', {
    because: 'changed-concurrently',
  });
}

function notStartedReason({ reason, metadata, message }: Failure): string {
  return reason === 'APPROVAL_REQUIRED'
    ? `approval ${metadata['approval']} is pending: once it is approved, run the same command to start these`
    : message;
}

function nothingSelected(leftOut: readonly KeyForecast[]): Failure {
  const [first] = leftOut;
  if (first === undefined) {
    return new Failure('CONFLICT', 'no key is selected: no version in use matches the selectors', {
      because: 'nothing-to-do',
    });
  }
  return new Failure(
    'CONFLICT',
    `no key is selected: ${commandName('rotate plan')} lists the ${leftOut.length} that are left out, such as ${first.version.name}: ${first.why}`,
    { because: 'nothing-to-do' },
  );
}
