/** Answers who has power over one key: who can use it, approve for it, rotate or destroy it, or change its rules. */

import { requiredApprovalRules } from '../decide/rule-quorum.ts';
import { isReservedKeyName } from '../names/key-name.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import { POLICY_CHOOSING_METHOD } from '../schema/vocabulary.ts';
import type { AccessModel } from './access-model.ts';
import { hasActiveVersion, rulesOfKey } from './key-rules.ts';
import { usersOfKey } from './key-users.ts';
import type { UsedUpLimit } from './limit-stops.ts';
import { DESTROYING_METHOD } from './method-names.ts';

/** The last three rotate a key step by step. */
const ROTATING = [
  'Admin.RotateKey',
  'Admin.StartRotationPlan',
  'Admin.PrepareKeyVersion',
  'Admin.ImportKey',
  'Admin.ActivateKeyVersion',
];

export type KeyAccess = ReturnType<typeof accessToKey>;
export type Power = KeyAccess['rotate'];

/** @param usedUp the key's counters that refuse requests now */
export function accessToKey(model: AccessModel, key: string, usedUp: readonly UsedUpLimit[] = []) {
  const { policy } = model;
  const terms = policy.keyTerms(key);
  const lifecycleRules = (method: string) =>
    requiredApprovalRules(policy, method, key).map(({ rule }) => rule);
  const workloads = usersOfKey(model, key, usedUp);
  const rotate = powerOf(model, key, rotatingMethods(key), lifecycleRules);
  const destroy = powerOf(model, key, [DESTROYING_METHOD], lifecycleRules);
  const isGoverned = policy.governance !== undefined;
  const changeRules = powerOf(model, key, policyMethods(model, key), () =>
    isGoverned ? [GOVERNANCE_RULE] : [],
  );
  const purposes = Object.entries({
    use: new Set(workloads.map(({ rule }) => rule)),
    rotate: new Set(rotate.approvalRules),
    destroy: new Set(destroy.approvalRules),
    changeRules: new Set(changeRules.approvalRules),
  });
  const approvals = policy.quorums.flatMap(({ rule, quorum }) => {
    const neededTo = purposes.filter(([, rules]) => rules.has(rule)).map(([purpose]) => purpose);
    return neededTo.length === 0 ? [] : { ...model.approvalOf(rule, quorum), neededTo };
  });
  return {
    key,
    tenant: policy.ownership.tenantOfKey(key)?.id ?? '',
    isFrozen: model.frozen.has('key', key),
    hasUsableVersion: model.permissions.abilitiesOf(key).length > 0,
    hasActiveVersion: hasActiveVersion(model, key),
    workloads,
    rules: rulesOfKey(model, key, workloads),
    denyRules: model
      .rulesFor(key)
      .filter((rule) => rule.effect === 'deny' && !model.hasExpired(rule))
      .map(({ id, workloads, operations, deniesAll, dynamic }) => ({
        rule: id,
        workloads: workloads.map(({ text }) => text),
        operations: deniesAll ? ['all'] : operations,
        isConditional: dynamic !== undefined,
      })),
    approvals,
    rotate,
    destroy,
    changeRules,
    /** Without `governance`, write access to a standalone broker's policy file changes the rules too. */
    isGoverned,
    isRotatedAutomatically: (terms?.rotation.everyMs ?? terms?.rotation.afterUses) !== undefined,
    isDestroyedAutomatically: terms?.retire?.destroy === true,
    otherFreezes: model.frozen.byRequest(),
  };
}

/** Returns the methods that rotate the key, destroy it or change its rules. */
export function managingMethods(model: AccessModel, key: string): string[] {
  return [...rotatingMethods(key), DESTROYING_METHOD, ...policyMethods(model, key)];
}

function rotatingMethods(key: string): string[] {
  return isReservedKeyName(key) ? [...ROTATING, 'Admin.RotateLogKey'] : ROTATING;
}

/** `withoutApproval` lists the methods that somebody may call and that no quorum guards. */
function powerOf(
  model: AccessModel,
  key: string,
  methods: readonly string[],
  rulesOf: (method: string) => readonly string[],
) {
  const holders = model.callersOf(methods, key);
  const held = methods.filter((method) => holders.some((holder) => holder.methods.includes(method)));
  return {
    holders,
    approvalRules: [...new Set(held.flatMap(rulesOf))],
    withoutApproval: held.filter((method) => rulesOf(method).length === 0),
  };
}

/** Under `governance` the broker ignores the policy file. A tenant's file has rules only for the tenant's keys. */
function policyMethods({ policy }: AccessModel, key: string): string[] {
  return [
    POLICY_CHOOSING_METHOD,
    policy.governance === undefined ? 'Admin.ReloadPolicy' : 'Admin.ProposePolicy',
    ...(policy.ownership.tenantOfKey(key) === undefined ? [] : ['Admin.SetTenantPolicy']),
  ];
}
