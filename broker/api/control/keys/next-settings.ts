/** Validates what a request changes about a key's next version, and checks that its verifiers support a new algorithm. */

import { canonicalAlgorithmName } from '../../../../hsm-adapters/algorithms.ts';
import type { PolicySet } from '../../../../policy/decision.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { WITH_KEY_CHANGES } from '../../../base/methods.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyConsumers } from '../../../keys/consumers/key-consumers.ts';
import type { KeyAdministration } from '../../../keys/key-administration.ts';
import type { KeyCatalog, KeyVersion } from '../../../keys/key-catalog.ts';
import { isSameSet, nextKey, templateVersion, unmetChange } from '../../../keys/new-key-request.ts';
import { tokensOfVersion } from '../../../keys/replicas.ts';
import {
  abbreviateNames,
  audienceRejection,
  workloadRejection,
} from '../../../keys/rotation/algorithm-switch.ts';
import { LOOKBACK_MS } from '../../../keys/rotation/consumer-wait.ts';
import type { TokenKeys } from '../../../keys/token-keys.ts';
import { soleToken } from '../../../keys/tokens-for-key.ts';
import type { TypedKeys } from '../../../keys/typed-keys.ts';
import type { RotateKeyRequest__Output } from '../../../proto/gen/lastmile/v1/RotateKeyRequest.ts';
import type { KeyChanges } from '../../../state/tables/rotation-rows.ts';
import { truncateForAudit } from '../free-text.ts';
import { operatorOf, type Permission } from '../operator-methods.ts';

interface Vouching {
  /** The operator's account of how they confirmed that verifiers accept the algorithm. */
  readonly verifiersChecked: string;
  /** An audited override, because a workload's list of accepted algorithms may be false or malicious. */
  readonly overruleWorkloads: boolean;
}

/** Every field goes into the audit entry and the approval request. */
interface NextSettings {
  readonly changes: KeyChanges;
  readonly vouched: { readonly verifiersChecked?: string; readonly overruleWorkloads?: true };
}

export interface NextSettingsServices {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions'>;
  readonly keys: TokenKeys;
  readonly administration: Pick<KeyAdministration, 'checkNext'>;
  readonly typedKeys: Pick<TypedKeys, 'has'>;
  readonly consumers: Pick<KeyConsumers, 'verifiersOf'>;
  readonly policy: () => PolicySet;
}

const MAX_LISTED = 16;

/** Reads the changes of a request, with a size that suits an audit entry. @throws Failure REQUEST_INVALID */
export function requestedChanges({
  algorithm,
  changes,
}: Pick<RotateKeyRequest__Output, 'algorithm' | 'changes'>): KeyChanges {
  const canonical = (name: string): string => canonicalAlgorithmName(truncateForAudit(name));
  if (changes === null) return algorithm === '' ? {} : { algorithms: [canonical(algorithm)] };
  if (algorithm !== WITH_KEY_CHANGES) {
    throw new Failure('REQUEST_INVALID', `with \`changes\`, \`algorithm\` must be "${WITH_KEY_CHANGES}"`);
  }
  const { algorithms, tokens, modulusBits, verify, rawSigning, _rawSigning, ...rest } = changes;
  // Fails to compile if a new field is not passed on, and so not shown to approvers.
  rest satisfies Record<string, never>;
  if (Math.max(algorithms.length, tokens.length) > MAX_LISTED) {
    throw new Failure('REQUEST_INVALID', `name at most ${MAX_LISTED} algorithms and ${MAX_LISTED} tokens`);
  }
  return {
    ...(algorithms.length > 0 && { algorithms: algorithms.map(canonical) }),
    ...(tokens.length > 0 && { tokens: tokens.map(truncateForAudit) }),
    ...(modulusBits !== 0 && { modulusBits }),
    ...(verify !== '' && { verify: truncateForAudit(verify) }),
    ...(_rawSigning !== undefined && { rawSigning: rawSigning === true }),
  };
}

/** Returns the algorithm if the changes name one, and nothing else. */
export function onlyAlgorithm({ algorithms = [], ...others }: KeyChanges): string | undefined {
  return algorithms.length === 1 && Object.keys(others).length === 0 ? algorithms[0] : undefined;
}

/** A role that only rotates keys must not weaken them, or move them to a software token. @throws Failure POLICY_DENIED */
export function requireRoleFor(changes: KeyChanges, permission: Permission, policy: PolicySet): void {
  const { tokens, verify = 'always', rawSigning } = changes;
  const needed = [
    ...(tokens === undefined ? [] : ['Admin.PrepareKeyVersion']),
    ...(verify !== 'always' || rawSigning === true ? ['Admin.CreateKey'] : []),
  ];
  for (const method of needed) {
    const { effect, tenant } = policy.decideMethod({ spiffeId: operatorOf(permission), method });
    const isInScope = tenant === undefined || tenant.id === permission.decision.tenant?.id;
    if (effect !== 'deny' && isInScope) continue;
    throw new Failure('POLICY_DENIED', `these settings need a role that also allows ${method}`);
  }
}

/**
 * Validates `requested` for one key.
 *
 * @throws Failure REQUEST_INVALID if the changes do not suit the key, or as `checkVerifiers`; CONFLICT if the next
 * version is already prepared without them; as `checkNext` if they name tokens
 */
export function nextSettings(
  services: NextSettingsServices,
  key: string,
  requested: KeyChanges,
  vouching: Vouching,
): NextSettings {
  const model = templateVersion(services.catalog.versions(key));
  if (model === undefined || Object.keys(requested).length === 0) return { changes: {}, vouched: {} };
  const next = nextKey(model, requested);
  if (model.state === 'pre-activation') requirePreparedWith(model, requested, services);
  else if (requested.tokens !== undefined) services.administration.checkNext(key, requested);
  // Verifiers would trust the new version's raw signatures as JWTs or certificates.
  if (next.rawSigning && !model.rawSigning && services.typedKeys.has(key)) {
    throw new Failure(
      'REQUEST_INVALID',
      `${key} has made a typed signature, so no version of it may sign raw bytes: create another key for them`,
    );
  }
  let vouched: NextSettings['vouched'] = {};
  for (const algorithm of next.algorithms) {
    if (!model.algorithms.includes(algorithm)) vouched = checkVerifiers(services, key, algorithm, vouching);
  }
  return { changes: simplest(model, requested), vouched };
}

/** Every member can store and apply a switch of a signing key to one other algorithm. */
function simplest(model: KeyVersion, requested: KeyChanges): KeyChanges {
  const algorithm = onlyAlgorithm(requested);
  if (algorithm === undefined) return requested;
  if (isSameSet([algorithm], model.algorithms)) return {};
  const isSwitch = model.purpose === 'sign' && !model.algorithms.some((one) => one === algorithm);
  return isSwitch ? { algorithm } : requested;
}

function requirePreparedWith(
  prepared: KeyVersion,
  changes: KeyChanges,
  { keys }: NextSettingsServices,
): void {
  const holders = tokensOfVersion(prepared, keys).map(({ name }) => name);
  const flaw = unmetChange(prepared, changes, holders);
  if (flaw === undefined) return;
  const revoke = lastmile`keys compromise ${prepared.name}@${prepared.version} --reason '…'`;
  throw new Failure(
    'CONFLICT',
    `${prepared.id} is already prepared, and is ${flaw}: revoke it with ${revoke}`,
    {
      because: 'key-state',
    },
  );
}

/** Names the token of `next` if the broker left the key's other tokens out. Otherwise empty. */
export function soleTokenOfNext(
  { catalog, keys }: NextSettingsServices,
  next: KeyVersion | undefined,
  { tokens = [] }: KeyChanges,
): string {
  if (next === undefined || tokens.length > 0) return '';
  const before = catalog.versions(next.name).findLast(({ version }) => version < next.version);
  return (before?.objects.length ?? 0) > 1 ? soleToken(next, keys) : '';
}

/**
 * @throws Failure REQUEST_INVALID if an audience or workload accepts only other algorithms, or a verifier has declared
 * none and `verifiersChecked` is empty
 */
function checkVerifiers(
  { consumers, policy }: NextSettingsServices,
  key: string,
  next: KeyVersion['algorithms'][number],
  { verifiersChecked, overruleWorkloads }: Vouching,
): NextSettings['vouched'] {
  const terms = policy().keyTerms(key);
  const { publication, rotation } = terms ?? {};
  const audience = audienceRejection(next, terms);
  if (audience !== undefined) throw new Failure('REQUEST_INVALID', audience);
  const vouched = verifiersChecked.trim() === '' ? undefined : { verifiersChecked };
  if (vouched !== undefined && overruleWorkloads) return { ...vouched, overruleWorkloads };
  const { verifiers, hasOthers } = consumers.verifiersOf(key, rotation?.lookbackMs ?? LOOKBACK_MS);
  const against = workloadRejection(next, key, verifiers);
  if (against !== undefined) {
    throw new Failure(
      'REQUEST_INVALID',
      `${against}: ${lastmile`keys rotate ${key} --algorithm ${next} --overrule-workloads --verifiers-checked '…' --reason '…'`}, with your other options`,
    );
  }
  if (vouched !== undefined) return vouched;
  const silent = [
    ...(publication === undefined && verifiers.length === 0 ? ['its verifiers'] : []),
    ...(publication !== undefined && !publication.verifiers?.length ? ['readers of its published keys'] : []),
    ...verifiers.filter((one) => one.accepts === undefined || one.hasSilent).map(({ workload }) => workload),
    ...(hasOthers ? ['more workloads than the broker tracks'] : []),
  ];
  if (silent.length === 0) return {};
  throw new Failure(
    'REQUEST_INVALID',
    `verifiers of ${key} must support ${next} before it is used, and no algorithms are stated for ${abbreviateNames(silent)}: check them and record how, as in ${lastmile`keys rotate ${key} --algorithm ${next} --verifiers-checked '…' --reason '…'`}, with your other options`,
  );
}
