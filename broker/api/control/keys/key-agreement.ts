/** Changes of keys that people have to agree to: `lifecycle` of the policy. */

import { createHash } from 'node:crypto';
import type { PolicySet } from '../../../../policy/decision.ts';
import { INHERITS_FROM } from '../../../../policy/load/lifecycle-guards.ts';
import { isIdOf } from '../../../../policy/tenant.ts';
import type { ActContent } from '../../../approvals/request/act.ts';
import type { Approvals, ApprovalUse } from '../../../approvals/request/petition.ts';
import { canonicalize } from '../../../audit/entry/canonical.ts';
import type { Note } from '../../../audit/entry/recorded-change.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { type KeyVersion, settingsOf } from '../../../keys/key-catalog.ts';
import type { CreateKeyRequest__Output } from '../../../proto/gen/lastmile/v1/CreateKeyRequest.ts';
import type { ImportKeyRequest__Output } from '../../../proto/gen/lastmile/v1/ImportKeyRequest.ts';
import type { Permission } from '../operator-methods.ts';

/** As JSON: what an act can show. */
const MAX_SHOWN_BYTES = 16 * 1024;

interface KeyRequest {
  /** Those that no `lifecycle` can name need nobody. */
  readonly method: `Admin.${string}`;
  /** SPIFFE ID of the operator. */
  readonly requester: string;
  readonly key: string;
  /** Everything that says which key there will be; plain values. */
  readonly wanted: { readonly [name: string]: unknown };
}

export interface AgreementServices {
  readonly policy: () => PolicySet;
  /** Asked where the policy wants people to agree. Undefined: then it is not done. */
  readonly approvals?: (() => Pick<Approvals, 'take'> | undefined) | undefined;
}

/** The rules under which people have to agree; none: nobody has to. More than one where steps of the method are for different people. */
export function agreementsNeeded(
  policy: PolicySet,
  method: string,
  key: string,
): readonly NonNullable<ReturnType<PolicySet['lifecycleQuorum']>>[] {
  const isOfPlatform = ({ rule }: { readonly rule: string }) =>
    !policy.ownership.tenants.some((tenant) => isIdOf(tenant, rule));
  const named = policy.lifecycleQuorum(method, key);
  if (named !== undefined && isOfPlatform(named)) return [named];
  const all = (INHERITS_FROM[method] ?? []).flatMap((parent) => agreementsNeeded(policy, parent, key));
  const inherited = [...new Map(all.map((one) => [one.rule, one])).values()];
  if (named === undefined) return inherited;
  // A tenant cannot replace the platform's approvers by naming a method that inherits the platform's rule.
  return inherited.some(isOfPlatform) ? inherited.filter(isOfPlatform) : [named];
}

/**
 * Takes the approval that the policy wants for this very key; undefined when it wants none. Made anew from the request
 * each time, so that an approval is for the key that was asked for.
 *
 * @throws Failure APPROVAL_REQUIRED with `approval`; BUSY when nobody can be asked; POLICY_DENIED when no one rule says who
 */
async function agreementToKey(
  { method, requester, key, wanted }: KeyRequest,
  policy: PolicySet,
  approvals: Pick<Approvals, 'take'> | undefined,
): Promise<ApprovalUse | undefined> {
  const [allowance, other] = agreementsNeeded(policy, method, key);
  if (allowance === undefined) return undefined;
  // An approval is given under one rule: nobody agrees in place of those whom another one names.
  if (other !== undefined)
    throw new Failure(
      'POLICY_DENIED',
      `its steps are for different people: name ${method} in a lifecycle rule`,
    );
  if (approvals === undefined) throw new Failure('BUSY', 'approvals cannot be looked up now');
  const text = canonicalize({ key, ...wanted });
  const content: ActContent = { kind: 'shown', type: 'key', text, sha256: sha256(text) };
  if (Buffer.byteLength(JSON.stringify(content)) > MAX_SHOWN_BYTES)
    throw new Failure('REQUEST_INVALID', 'the request is larger than what approvers can be shown');
  return approvals.take({
    requester,
    operation: method,
    key,
    version: 0,
    algorithm: '',
    content,
    allowance,
    catalogEntry: '',
  });
}

/** Changes a key once people have agreed, where they have to. What was not done does not use their approval up. */
export async function withAgreement<T>(
  { policy, approvals }: AgreementServices,
  { caller }: Permission,
  asked: Omit<KeyRequest, 'requester'>,
  note: Note,
  change: () => Promise<T>,
): Promise<T> {
  const requester = caller.identity.spiffeId.id;
  const approval = await agreementToKey({ ...asked, requester }, policy(), approvals?.());
  if (approval === undefined) return change();
  note({ approval: approval.record });
  try {
    const changed = await change();
    approval.keep();
    return changed;
  } catch (error) {
    if (error instanceof Failure && error.performed === 'no') await approval.giveBack();
    else approval.keep();
    throw error;
  }
}

/** The same for what leaves a version of a key, whose settings go into the entry. */
export async function versionWithAgreement(
  services: AgreementServices,
  permission: Permission,
  asked: Omit<KeyRequest, 'requester'>,
  note: Note,
  change: () => Promise<KeyVersion>,
): Promise<KeyVersion> {
  return withAgreement(services, permission, asked, note, async () => {
    const version = await change();
    note({ settings: settingsOf(version) });
    return version;
  });
}

export function createdKey(request: CreateKeyRequest__Output): KeyRequest['wanted'] {
  const { key: _key, purpose, algorithms, tokens, modulusBits, verify, rawSigning, ...rest } = request;
  // A field that is added to the request belongs into the act: this does not compile then.
  rest satisfies Record<string, never>;
  return { purpose, algorithms, tokens, modulusBits, verify, rawSigning };
}

export function importedKey(request: ImportKeyRequest__Output): KeyRequest['wanted'] {
  const { key: _key, purpose, algorithms, token, verify, rawSigning, source = '', ...one } = request;
  const { wrapped: _wrapped, ckaId: _ckaId, label: _label, narrow, publicKeyPem, next, ...rest } = one;
  rest satisfies Record<string, never>;
  // Of what is one of several, and so may lie on the prototype of a decoded message.
  const { wrapped } = request;
  return {
    purpose,
    algorithms,
    token,
    verify,
    rawSigning,
    source,
    // Only where it is so: what was agreed to before there was such a thing stays what it was.
    ...(narrow ? { narrow } : {}),
    ...(next ? { next } : {}),
    ...(publicKeyPem === '' ? {} : { publicKey: publicKeyPem }),
    ...(source === 'ckaId' ? { ckaId: request.ckaId ?? '' } : {}),
    ...(source === 'label' ? { label: request.label ?? '' } : {}),
    ...(wrapped === null || wrapped === undefined
      ? {}
      : {
          wrapped: {
            blobSha256: sha256(wrapped.blob),
            unwrappingKey: wrapped.unwrappingKey,
            mechanism: wrapped.mechanism,
            publicKey: wrapped.publicKeyPem,
          },
        }),
  };
}

function sha256(bytes: string | Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64url');
}
