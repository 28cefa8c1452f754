/** Implements the access review RPCs. They return raw facts and leave costly policy expansion to the caller. */

import { OPERATIONS } from '../../../../policy/operations.ts';
import type { ApprovalService } from '../../../approvals/approval-service.ts';
import { canonicalize } from '../../../audit/entry/canonical.ts';
import type { EntryValue } from '../../../audit/entry/entry.ts';
import type { Alarm } from '../../../common/alarms/alarm.ts';
import { ALARM_KINDS } from '../../../common/alarms/kinds/table.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import type { TypedKeys } from '../../../keys/typed-keys.ts';
import { canPerform, isHeldFor } from '../../../keyuse/key-checks.ts';
import type { Freezes } from '../../../state/freezes.ts';
import type { OperatorClock } from '../clock-service.ts';
import type { OperatorMethods } from '../operator-methods.ts';
import { type PolicyVersions, requireHash } from '../policy-service.ts';

export interface ReviewServices {
  readonly catalog: KeyCatalog;
  readonly typedKeys: Pick<TypedKeys, 'has'>;
  readonly freezes: Freezes;
  readonly policies: () => PolicyVersions;
  readonly administrators: () => readonly string[];
  readonly securitySettings: () => Readonly<Record<string, string>>;
  readonly alarms: () => Promise<readonly Alarm[]>;
  readonly grantedApprovals: ApprovalService['granted'];
  readonly clock: OperatorClock;
}

const MAX_SUMMARY_BYTES = 16_384;

export function serveReviews({ serve, auditRead }: OperatorMethods, services: ReviewServices): void {
  serve('Audit', 'GetAccess', async ({ policyHash }, permission) => {
    if (permission.decision.scope !== undefined) {
      throw new Failure(
        'POLICY_DENIED',
        'your role has a scope: reading the whole policy and all keys needs an unscoped role',
        { because: 'role-scoped' },
      );
    }
    if (policyHash !== '') {
      requireHash(policyHash);
      await auditRead(permission, { policy: policyHash });
      return { policy: await services.policies().read(policyHash) };
    }
    await auditRead(permission, {});
    const policy = await services.policies().read('');
    if (policy === undefined) {
      throw new Failure(
        'CONFLICT',
        'the active policy is missing from the stored policies: restore their directory from a backup',
        { because: 'policy-unavailable' },
      );
    }
    return {
      policy,
      administrators: services.administrators(),
      lastingOverlaps: [...(services.policies().overlaps?.rules ?? [])],
      settings: services.securitySettings(),
      risks: (await services.alarms())
        .filter(({ id }) => ALARM_KINDS[id].isAcceptable)
        .map(({ id, about, summary, accepted = '' }) => ({ id, about, summary, accepted })),
      abilities: abilitiesIn(services),
      frozen: services.freezes.list().map(({ kind, subject }) => ({ kind, subject })),
      granted: services.grantedApprovals().map(({ id, act }) => ({
        id,
        requester: act.requester,
        operation: act.operation,
        key: act.key,
        rule: act.rule,
        uses: act.uses,
        notAfter: act.notAfter,
        anyContent: act.content.kind === 'any',
      })),
      now: new Date(services.clock.now()).toISOString(),
    };
  });
  serve('Audit', 'RecordRelint', async ({ summary }, permission) => ({
    // Nest the caller's data under its own key, because recovery trusts the top-level fields of `detail`.
    leafIndex: await auditRead(permission, { relint: parseSummary(summary) }),
  }));
}

function abilitiesIn({ catalog, typedKeys }: ReviewServices) {
  return catalog.names().flatMap((key) =>
    OPERATIONS.flatMap((operation) => {
      const able = catalog.versions(key).filter((version) => canPerform(version, operation));
      const algorithms = [...new Set(able.flatMap((version) => version.algorithms))];
      if (able.length === 0) return [];
      const rawSigning = able.some((version) => version.rawSigning);
      const held = able.every((version) => isHeldFor(version, operation));
      return { key, operation, algorithms, rawSigning, typedOnly: !rawSigning && typedKeys.has(key), held };
    }),
  );
}

function parseSummary(text: string): EntryValue {
  const refusal =
    'summary must be a JSON object of at most 16 KiB and 32 objects or arrays, without nulls or fractions';
  if (Buffer.byteLength(text) > MAX_SUMMARY_BYTES || !text.startsWith('{'))
    throw new Failure('REQUEST_INVALID', refusal);
  let brackets = 0;
  try {
    const summary = JSON.parse(text, (_name, value: unknown) => {
      // Every verifier must be able to parse the entry, including one with a recursive parser.
      if (
        value === null ||
        (typeof value === 'number' && !Number.isSafeInteger(value)) ||
        (typeof value === 'object' && ++brackets > 32)
      )
        throw new RangeError('not a valid audit entry value');
      return value;
    }) as EntryValue;
    canonicalize(summary);
    return summary;
  } catch (cause) {
    throw new Failure('REQUEST_INVALID', refusal, { cause });
  }
}
