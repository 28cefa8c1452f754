/** Answers who has power over one key now, for `audit access-review --key` and the key's page in the console. */

import type { AccessModel } from '../../../../policy/review/access-model.ts';
import { accessToKey } from '../../../../policy/review/key-access.ts';
import type { History } from '../../../audit/history/history.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { storedPolicy } from '../stored-policy.ts';
import { usedUpLimits } from '../used-up-limits.ts';
import { lastChangeOfKey } from './key-last-change.ts';
import { KeyScope } from './key-scope.ts';
import type { ReviewedKey } from './key-verdict.ts';

interface Sources {
  readonly history: History;
  readonly client: Pick<ControlClient, 'admin' | 'audit'>;
}

/** @param isActive false for a proposed policy, which has no history */
export async function reviewKeyNow(
  { history, client }: Sources,
  model: AccessModel,
  key: string,
  isActive = true,
): Promise<ReviewedKey> {
  const hasLimits = model.rulesFor(key).some(({ dynamic }) => dynamic?.limits.length);
  const usedUp = hasLimits ? await usedUpLimits(client, key) : { limits: [], unknown: '' };
  const access = accessToKey(model, key, usedUp.limits);
  if (!isActive) return { ...access, usedUp };
  const asked = { key, scope: new KeyScope(model, access), hasActiveVersion: access.hasActiveVersion };
  const lastChange = await lastChangeOfKey(history, (hash) => storedPolicy([{ client }], hash), asked);
  return { ...access, usedUp, lastChange };
}
