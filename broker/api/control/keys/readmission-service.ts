/** Implements the Admin RPCs that return a token to service in short, repeatable steps. */

import type { AddAuditDetail } from '../../../audit/entry/audited-change.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { toOperatorFailure } from '../../../common/errors/adapter-failure.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { settingsOf } from '../../../keys/key-catalog.ts';
import { isLost, tokensMissingVersion } from '../../../keys/replicas.ts';
import { acceptToken } from '../../../keys/tokens/accept-token.ts';
import { possibleCopies } from '../../../keys/tokens/cloned-keys.ts';
import {
  describeReadmission,
  preparedVersion,
  recheckToken,
  remedyFor,
} from '../../../keys/tokens/readmission.ts';
import { bindCopy, findCopy } from '../../../keys/tokens/restored-replica.ts';
import type { ReplenishKeyRequest__Output } from '../../../proto/gen/lastmile/v1/ReplenishKeyRequest.ts';
import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, operatorOf, type Permission, requireReason } from '../operator-methods.ts';
import type { TokenServices } from '../token-service.ts';
import { withKeyApproval } from './key-approval.ts';
import { describeVersion } from './key-description.ts';
import type { LifecycleServices } from './key-lifecycle-service.ts';
import { rotationDurations } from './key-rotation-service.ts';

export function serveReadmission(
  { serve, change, position }: OperatorMethods,
  services: LifecycleServices & Pick<TokenServices, 'marks'>,
): void {
  const { catalog, keys, freezes, rotations } = services;
  const named = (name: string) => {
    const token = keys.tokens.find((candidate) => candidate.name === name);
    if (token === undefined) throw new Failure('REQUEST_INVALID', 'there is no token of that name');
    return token;
  };
  const unfrozen = (name: string) => {
    if (!freezes.isFrozen('token', name)) return named(name);
    throw new Failure(
      'CONFLICT',
      `token ${name} is frozen: ${lastmile`unfreeze token ${name} --reason '…'`} first`,
      { because: 'frozen' },
    );
  };

  serve('Admin', 'GetReadmission', async (request, _permission, call) => {
    const token = named(request.token);
    const readmission = describeReadmission(services, token, rotations.list());
    if (!request.findCopies) return readmission;
    const stopAt = (performance.now() + call.answerBy) / 2;
    const found = await possibleCopies(services, token, request.cursor, stopAt).catch((error: unknown) => {
      throw toOperatorFailure(error);
    });
    return { ...readmission, ...found };
  });

  serve('Admin', 'ReadmitToken', async ({ token: name, accept, reason }, permission) => {
    requireReason(reason);
    const { leafIndex } = await change(
      permission,
      {
        token: truncateForAudit(name),
        ...(accept === '' ? {} : { accept: truncateForAudit(accept) }),
        why: reason,
      },
      () => {
        const token = unfrozen(name);
        return accept === ''
          ? recheckToken(keys, token)
          : acceptToken(keys.tokens, name, token.unrecognisedSerial ?? '', accept);
      },
      { kind: 'token' },
    );
    // GetReadmission reports `proving` until this has ended.
    void services.marks.readmit(named(name));
    return { log: position(leafIndex) };
  });

  serve('Admin', 'BindKeyVersion', async (request, permission) => {
    const { key, version, token, reason } = request;
    requireReason(reason);
    const { value, leafIndex } = await change(
      permission,
      { version, token: truncateForAudit(token), why: reason },
      async (note) => {
        const known = version === 0 ? undefined : catalog.find(key, version);
        if (known === undefined)
          throw new Failure('REQUEST_INVALID', `the key does not exist or has no version ${version}`);
        // Find the copy first, so that approvers are not asked to approve a missing key.
        const copy = await findCopy(keys, unfrozen(token), known);
        const { serial, original } = copy;
        note({ serial, copyOf: original.tokenSerial });
        // The catalog already lists this replica, so it only needs another self-test.
        if (original.tokenSerial === serial) return bindCopy(services, copy);
        const asked = { method: 'Admin.BindKeyVersion', key, wanted: { version, token, serial } } as const;
        return withKeyApproval(services, permission, asked, note, () => bindCopy(services, copy));
      },
      { key: truncateForAudit(key) },
    );
    return { version: await describeVersion(value, services), log: position(leafIndex) };
  });

  serve('Admin', 'ReplenishKey', async (request, permission) => {
    requireReason(request.reason);
    const { leafIndex } = await change(
      permission,
      { why: request.reason },
      (note) => replenish(services, permission, request, note),
      { key: truncateForAudit(request.key) },
    );
    return { log: position(leafIndex) };
  });
}

/** Applies the remedy that `remedyFor` selects. Generating a version here needs the same approval as a rotation. */
async function replenish(
  services: LifecycleServices,
  permission: Permission,
  request: ReplenishKeyRequest__Output,
  note: AddAuditDetail,
): Promise<void> {
  const { catalog, keys, lifecycle, rotations } = services;
  const { key } = request;
  if (catalog.versions(key).length === 0)
    throw new Failure('REQUEST_INVALID', 'there is no key of that name');
  const asked = { key, by: operatorOf(permission), reason: request.reason };
  const rotation = rotations.of(key);
  const prepareAgain = (version: number, hurryMs?: number, recheck?: () => void) =>
    rotations.replaceLost({ ...asked, version, hurryMs, wasActive: false }, recheck);
  const remedy = remedyFor(services, key, rotation);
  note({ remedy });
  // The rotation was waiting for this token, so retry now instead of at the next scheduled attempt.
  if (remedy === 'wait' && rotation?.step === 'prepare') await prepareAgain(0);
  if (remedy === 'wait' || remedy === 'none') return;
  const inUse = catalog.find(key, 0);
  // No token serves the active version, so any delay fails requests.
  const isDown = inUse !== undefined && isLost(inUse, keys);
  const terms = remedy === 'begin' || isDown ? termsOf(services, request, isDown) : undefined;
  const wanted = { ...terms, ...(remedy === 'begin' ? {} : { inPlaceOf: rotation!.version }) };
  note(wanted);
  const rotating = { method: 'Admin.RotateKey', key, wanted } as const;
  await withKeyApproval(services, permission, rotating, note, async ({ recheck }) => {
    const prepared = preparedVersion(catalog, key);
    if (prepared !== undefined && tokensMissingVersion(prepared, keys).length > 0)
      note({ settings: settingsOf(await lifecycle.change('deactivate', key, prepared.version)) });
    if (remedy === 'begin') await rotations.begin({ ...asked, ...terms }, recheck);
    else await prepareAgain(rotation!.version, terms?.overlapMs, recheck);
  });
}

/** One overlap applies to all of a token's keys, but a published key gets at least its cache lifetime. */
function termsOf({ policy }: LifecycleServices, request: ReplenishKeyRequest__Output, isDown: boolean) {
  const { key, noWait } = request;
  const { overlapMs, keepMs } = rotationDurations(request);
  const shortestMs = policy().keyTerms(key)?.publication?.maxAgeMs ?? 0;
  return {
    ...(overlapMs === undefined && !isDown ? {} : { overlapMs: Math.max(shortestMs, overlapMs ?? 0) }),
    ...(keepMs === undefined ? {} : { keepMs }),
    isUrgent: noWait || isDown,
  };
}
