/** Creates and removes the keys with which `lastmile doctor` tests a token. */

import { AdapterError, type NewObject } from '../../adapter.ts';
import type { KeyPurpose, KeySpec } from '../../algorithms.ts';
import { withoutDoctorHint } from '../../profiles/doctor-hint.ts';
import { generic } from '../../profiles/generic.ts';
import { isShortId, testKeyIdentifiers } from '../../profiles/identifiers.ts';
import type { Profile } from '../../profiles/profile.ts';
import type { DoctorFinding, TrialKey } from '../../protocol/doctor-frames.ts';
import { usagesOf } from '../../usages.ts';
import { CKA } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { Administration } from '../objects/administration.ts';
import { readPublicKey } from '../objects/find-public-key.ts';
import { text } from '../objects/new-objects.ts';
import { isSecret } from '../objects/templates.ts';
import { type TokenCalls, TokenObjects } from '../objects/token-objects.ts';
import { openForObjects } from '../sessions/token-access.ts';
import type { RequestDispatcher } from '../worker/request-dispatcher.ts';

export type KeyKind = Pick<NewObject, 'spec' | 'purpose'>;

export interface ProbeKey {
  /** DER SubjectPublicKeyInfo, or empty for a secret key. */
  readonly publicKey: Uint8Array;
  readonly object: Omit<Parameters<RequestDispatcher['bind']>[1], 'knownGood' | 'placement'>;
  /** For a session key, the reason that `keys create` would fail. */
  readonly notCreated?: string;
}

export interface Refusal {
  readonly why: string;
  /**
   * `read-back`: the token accepted the template, but the key's attributes are unreadable or differ from it.
   * `storage`: the token creates the key only as a session object.
   */
  readonly cause: 'template' | 'read-back' | 'storage' | 'other';
}

/** Vendors refuse a template with any code, except these, which describe the device or the user. */
const STATE_CODE =
  /^CKR_(DEVICE_(MEMORY|REMOVED)|HOST_|TOKEN_|SESSION_|USER_|PIN_|ACTION_|FUNCTION_REJECTED)/;
const UNSUPPORTED_CODE = /^CKR_(MECHANISM_INVALID|\w+_NOT_SUPPORTED)$/;

const TEMPLATE_FIELDS = [
  'omits',
  'templates',
  'privatePublicKeys',
  'typedHmacKeys',
  'usageFromMechanisms',
  'crossedUsages',
  'idFormat',
  'idBytes',
  'labelFormat',
  'maxLabelBytes',
  'loginPerSession',
] as const;

function refusalOf(error: unknown): Refusal {
  // The broker's message for a failed creation advises running doctor, so prefer the module's own error.
  const why = withoutDoctorHint(
    text(error instanceof AdapterError && error.cause instanceof CkrError ? error.cause : error),
  );
  if (!(error instanceof AdapterError)) return { why, cause: 'other' };
  const { ckr, reason } = error;
  if (ckr === undefined) return { why, cause: /KEY_|INVARIANT/.test(reason) ? 'read-back' : 'other' };
  if (STATE_CODE.test(ckr) || UNSUPPORTED_CODE.test(ckr)) return { why, cause: 'other' };
  return { why, cause: why.startsWith('C_GetAttributeValue') ? 'read-back' : 'template' };
}

/**
 * Creates keys with the code of `keys create`. Some tokens store even session keys, so every key's CKA_ID is reported
 * before it is created. `removeProbeKeys` can then destroy it, even after this process has crashed.
 */
export class ProbeKeys {
  readonly #cryptoki: Cryptoki;
  readonly #token: TokenCalls;
  /** Owns the session objects. */
  readonly session: SessionHandle;
  readonly #tell: (finding: DoctorFinding) => void;
  readonly #known = new Map<string, { settings: string; object: NewObject; key: ProbeKey | Refusal }>();

  constructor(
    token: TokenCalls,
    tell: (finding: DoctorFinding) => void,
    session = openForObjects(token.cryptoki, token.slot),
  ) {
    // The search expects refusals and repeats its own trials. The TPM module loses handles with each refusal.
    this.#token = { ...token, repeatsGeneration: false };
    this.#cryptoki = token.cryptoki;
    this.session = session;
    this.#tell = tell;
  }

  /** Returns a cached key, or the reason that it could not be created. */
  async key(profile: Profile, spec: KeySpec, purpose: KeyPurpose): Promise<ProbeKey | Refusal> {
    const name = JSON.stringify([spec, purpose]);
    const settings = JSON.stringify(TEMPLATE_FIELDS.map((field) => profile[field]));
    const known = this.#known.get(name);
    if (known?.settings === settings) return known.key;
    // Some devices hold few keys.
    if (known !== undefined) removeProbeKeys(this.#cryptoki, this.session, [known.object], this.#tell);
    const object = this.#announce(profile, { spec, purpose });
    const key = await this.#create(profile, object);
    this.#known.set(name, { settings, object, key });
    return key;
  }

  /** Makes `key` try again where it failed. */
  forgetRefusals(): void {
    for (const [name, { key }] of this.#known) if ('why' in key) this.#known.delete(name);
  }

  async #generate(profile: Profile, object: NewObject): Promise<ProbeKey> {
    const administration = this.#administration(profile);
    const { ckaId, label } = await administration.generate(object);
    if (!isShortId(ckaId) || label === object.label) return await found(administration, object);
    // Nothing would identify this key later.
    await administration.destroy({ ckaId, kind: isSecret(object.spec) ? 'secret' : 'private' });
    throw new Error('a short CKA_ID requires a token that stores labels');
  }

  async #create(profile: Profile, object: NewObject): Promise<ProbeKey | Refusal> {
    try {
      return await this.#generate(profile, object);
    } catch (error) {
      const refusal = refusalOf(error);
      const code = error instanceof AdapterError ? error.ckr : undefined;
      if (refusal.cause !== 'other' || UNSUPPORTED_CODE.test(code ?? '')) return refusal;
      // A full token, or a user who may not store keys, can still use existing ones.
      try {
        return { ...(await this.#sessionKey(this.session, profile, object)), notCreated: refusal.why };
      } catch (second) {
        const isUnsupported = second instanceof CkrError && UNSUPPORTED_CODE.test(second.name);
        return isUnsupported ? refusalOf(second) : refusal;
      }
    }
  }

  /** Creates a key and destroys it at once. */
  async tryTemplate(profile: Profile, kind: KeyKind): Promise<Refusal | undefined> {
    const object = this.#announce(profile, kind);
    try {
      await this.#generate(profile, object);
      return undefined;
    } catch (error) {
      return refusalOf(error);
    } finally {
      removeProbeKeys(this.#cryptoki, this.session, [object], this.#tell);
    }
  }

  /** Returns the reason that the token cannot hold the temporary keys of a replication, which have no CKA_ID. */
  async sessionKeyProblem(profile: Profile, kind: KeyKind): Promise<string | undefined> {
    const object = this.#announce(profile, kind);
    const session = openForObjects(this.#cryptoki, this.#token.slot);
    try {
      await this.#sessionKey(session, profile, object);
    } catch (error) {
      return `the token has no session keys: ${text(error)}`;
    } finally {
      this.#cryptoki.closeSession(session);
    }
    const isStored = objectsOf(this.#cryptoki, this.session, object).length > 0;
    return isStored ? 'the token ignores CKA_TOKEN=false and stores session keys' : undefined;
  }

  /** Wraps and unwraps a new key. With `isSent`, it takes the path of a replica for another token, which is slower. */
  async replica(profile: Profile, kind: KeyKind, isSent: boolean): Promise<ProbeKey | Refusal> {
    const administration = this.#administration(profile);
    const { replicas } = administration;
    let open: Awaited<ReturnType<typeof replicas.openTransport>> | undefined;
    try {
      // The announcement also grants the time to generate the transport key.
      const source = this.#announce(profile, kind);
      open = isSent ? await replicas.openTransport() : undefined;
      const [wrapped] = (await replicas.generate(source, open === undefined ? [] : [open.publicKey]))
        .replicas;
      if (open === undefined || wrapped === undefined) return await found(administration, source);
      const copy = this.#announce(profile, kind);
      await replicas.receive(open.transport, copy, wrapped);
      return await found(administration, copy);
    } catch (error) {
      return refusalOf(error);
    } finally {
      if (open !== undefined) await replicas.closeTransport(open.transport);
    }
  }

  #announce(profile: Profile, kind: KeyKind): NewObject {
    const names = testKeyIdentifiers(profile);
    this.#tell({ kind: 'trial-key', ...names, is: 'made' });
    return { ...names, ...kind };
  }

  /** Ignores the profile's declared gaps, because the test exists to find them. */
  #administration(profile: Profile): Administration {
    return new Administration(new TokenObjects(this.#token, { ...profile, lacks: [], makes: generic.makes }));
  }

  async #sessionKey(session: SessionHandle, profile: Profile, object: NewObject): Promise<ProbeKey> {
    const { spec } = object;
    const objects = new TokenObjects(this.#token, profile);
    const { key: handle, publicKey: half } = await objects.generate(session, object, 'temporary');
    const publicKey =
      half === undefined
        ? new Uint8Array(0)
        : await readPublicKey(objects.cryptoki, session, spec.type, half);
    return { publicKey, object: { handle, spec, usages: usagesOf(object.purpose), permitted: undefined } };
  }
}

async function found(administration: Administration, { ckaId, spec }: NewObject): Promise<ProbeKey> {
  const { handle, attributes } = await administration.find({
    ckaId,
    kind: isSecret(spec) ? 'secret' : 'private',
  });
  const { usages, permitted, publicKey } = attributes;
  return { publicKey, object: { handle, spec, usages, permitted } };
}

/** A test key's label of this length is random enough to identify it on a token that ignores CKA_ID. */
export const UNIQUE_LABEL_BYTES = 16;

/** Checks every search result, so that a module that ignores a search attribute cannot cost the user a real key. */
function objectsOf(cryptoki: Cryptoki, session: SessionHandle, { ckaId, label }: TrialKey) {
  const byId = { type: CKA.ID, value: Buffer.from(ckaId, 'hex') };
  const byLabel = { type: CKA.LABEL, value: Buffer.from(label) };
  // A real key may have the same short CKA_ID.
  const searches = [
    isShortId(ckaId) ? [byId, byLabel] : [byId],
    ...(label.length < UNIQUE_LABEL_BYTES ? [] : [[byLabel]]),
  ];
  const handles = searches.flatMap((marks) => {
    try {
      return cryptoki
        .findObjects(session, marks, 16)
        .filter((handle) =>
          marks.every(({ type, value }) => cryptoki.attribute(session, handle, type)?.equals(value)),
        );
    } catch (error) {
      // No object has a name that the token refuses.
      if (/^C_FindObjectsInit: CKR_(ATTRIBUTE_VALUE_INVALID|ARGUMENTS_BAD)/.test(text(error))) return [];
      throw error;
    }
  });
  return [...new Map(handles.map((handle) => [handle.toString('hex'), handle])).values()];
}

/** Reports a key as removed only if a search no longer finds it. */
export function removeProbeKeys(
  cryptoki: Cryptoki,
  session: SessionHandle,
  keys: readonly TrialKey[],
  tell: (finding: DoctorFinding) => void,
): void {
  const attempt = (call: () => void): void => {
    try {
      call();
    } catch (error) {
      // The key stays unreported, so the user is told about it. Carry on with the others.
      if (!(error instanceof CkrError)) throw error;
    }
  };
  for (const { ckaId, label } of keys)
    attempt(() => {
      const handles = objectsOf(cryptoki, session, { ckaId, label });
      for (const handle of handles) attempt(() => cryptoki.destroyObject(session, handle));
      // A locked device may answer a search with nothing.
      cryptoki.requirePresent(session);
      if (handles.length === 0 || objectsOf(cryptoki, session, { ckaId, label }).length === 0)
        tell({ kind: 'trial-key', ckaId, label, is: 'removed' });
    });
}
