/** Creates and removes the keys with which `lastmile doctor` tests a token. */

import crypto from 'node:crypto';
import { AdapterError, type NewObject, type ObjectAttributes } from '../../adapter.ts';
import type { KeyPurpose, KeySpec } from '../../algorithms.ts';
import { generic } from '../../profiles/generic.ts';
import type { Profile } from '../../profiles/profile.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { CKA } from '../cryptoki/constants.ts';
import {
  type Attribute,
  CkrError,
  type Cryptoki,
  type SessionHandle,
  type SlotHandle,
} from '../cryptoki/cryptoki.ts';
import { Administration } from '../objects/administration.ts';
import { readPublicKey } from '../objects/find-public-key.ts';
import { text } from '../objects/new-objects.ts';
import { isSecret, usagesOf } from '../objects/templates.ts';
import { TokenObjects } from '../objects/token-objects.ts';
import { openForObjects } from '../sessions/token-access.ts';
import type { RequestDispatcher } from '../worker/request-dispatcher.ts';

export type KeyKind = Pick<NewObject, 'spec' | 'purpose'>;

export interface ProbeKey {
  /** DER SubjectPublicKeyInfo, or empty for a secret key. */
  readonly publicKey: Uint8Array;
  readonly object: Omit<Parameters<RequestDispatcher['bind']>[1], 'knownGood' | 'placement'>;
  /** Undefined for a session key. */
  readonly attributes?: ObjectAttributes;
  /** For a session key, the reason that `keys create` would fail. */
  readonly notCreated?: string;
}

export interface Refusal {
  readonly why: string;
  /** `read-back`: the token accepted the template, but the key's attributes differ from it. */
  readonly cause: 'template' | 'read-back' | 'other';
}

/** Vendors also use generic codes and their own numbers for a template that they do not accept. */
const TEMPLATE_CODE = /^(CKR_(ATTRIBUTE_|TEMPLATE_|KEY_TYPE_|ARGUMENTS_BAD|FUNCTION_FAILED)|0x)/;
const UNSUPPORTED_CODE = /^CKR_(MECHANISM_INVALID|\w+_NOT_SUPPORTED)$/;

function refusalOf(error: unknown): Refusal {
  // The broker's message for a failed creation advises running doctor, so prefer the module's own error.
  const why = text(
    error instanceof AdapterError && error.cause instanceof CkrError ? error.cause : error,
  ).replace(/ \(run .*/, '');
  if (!(error instanceof AdapterError)) return { why, cause: 'other' };
  if (error.ckr !== undefined) return { why, cause: TEMPLATE_CODE.test(error.ckr) ? 'template' : 'other' };
  return { why, cause: error.reason === 'KEY_UNUSABLE' ? 'read-back' : 'other' };
}

/**
 * Creates keys with the code of `keys create`. Some tokens store even session keys, so every key's CKA_ID is reported
 * before it is created. `removeProbeKeys` can then destroy it, even after this process has crashed.
 */
export class ProbeKeys {
  readonly #cryptoki: Cryptoki;
  readonly #slot: SlotHandle;
  /** Owns the session objects. */
  readonly #session: SessionHandle;
  readonly #tell: (finding: DoctorFinding) => void;
  readonly #known = new Map<string, ProbeKey | Refusal>();

  constructor(cryptoki: Cryptoki, slot: SlotHandle, tell: (finding: DoctorFinding) => void) {
    this.#cryptoki = cryptoki;
    this.#slot = slot;
    this.#session = openForObjects(cryptoki, slot);
    this.#tell = tell;
  }

  /** Returns a cached key, or the reason that it could not be created. */
  key(profile: Profile, spec: KeySpec, purpose: KeyPurpose): ProbeKey | Refusal {
    const { omits, privatePublicKeys, typedHmacKeys, usageFromMechanisms } = profile;
    const name = JSON.stringify([
      spec,
      purpose,
      omits,
      privatePublicKeys,
      typedHmacKeys,
      usageFromMechanisms,
    ]);
    const key = this.#known.get(name) ?? this.#create(profile, this.#announce({ spec, purpose }));
    this.#known.set(name, key);
    return key;
  }

  #create(profile: Profile, object: NewObject): ProbeKey | Refusal {
    try {
      const administration = this.#administration(profile);
      administration.generate(object);
      return found(administration, object);
    } catch (error) {
      const refusal = refusalOf(error);
      const code = error instanceof AdapterError ? error.ckr : undefined;
      if (refusal.cause !== 'other' || UNSUPPORTED_CODE.test(code ?? '')) return refusal;
      // A full token, or a user who may not store keys, can still use existing ones.
      try {
        return { ...this.#sessionKey(this.#session, profile, object), notCreated: refusal.why };
      } catch (second) {
        const isUnsupported = second instanceof CkrError && UNSUPPORTED_CODE.test(second.name);
        return isUnsupported ? refusalOf(second) : refusal;
      }
    }
  }

  /** Creates a key and destroys it at once. `without` is an attribute type to leave out of its templates. */
  tryTemplate(profile: Profile, kind: KeyKind, without?: number): Refusal | undefined {
    const object = this.#announce(kind);
    try {
      const cryptoki = without === undefined ? this.#cryptoki : withoutAttribute(this.#cryptoki, without);
      this.#administration(profile, cryptoki).generate(object);
      return undefined;
    } catch (error) {
      return refusalOf(error);
    } finally {
      removeProbeKeys(this.#cryptoki, this.#session, [object.ckaId], this.#tell);
    }
  }

  /** Returns the reason that the token cannot hold the temporary keys of a replication, which have no CKA_ID. */
  sessionKeyProblem(profile: Profile, kind: KeyKind): string | undefined {
    const object = this.#announce(kind);
    const session = openForObjects(this.#cryptoki, this.#slot);
    try {
      this.#sessionKey(session, profile, object);
    } catch (error) {
      return `the token has no session keys: ${text(error)}`;
    } finally {
      this.#cryptoki.closeSession(session);
    }
    const isStored = objectsOf(this.#cryptoki, this.#session, object.ckaId).length > 0;
    return isStored ? 'the token ignores CKA_TOKEN=false and stores session keys' : undefined;
  }

  /** Wraps and unwraps a new key. With `isSent`, it takes the path of a replica for another token, which is slower. */
  replica(profile: Profile, kind: KeyKind, isSent: boolean): ProbeKey | Refusal {
    const administration = this.#administration(profile);
    const { replicas } = administration;
    let open: ReturnType<typeof replicas.openTransport> | undefined;
    try {
      open = isSent ? replicas.openTransport() : undefined;
      const source = this.#announce(kind);
      const [wrapped] = replicas.generate(source, open === undefined ? [] : [open.publicKey]).replicas;
      if (open === undefined || wrapped === undefined) return found(administration, source);
      const copy = this.#announce(kind);
      replicas.receive(open.transport, copy, wrapped);
      return found(administration, copy);
    } catch (error) {
      return refusalOf(error);
    } finally {
      if (open !== undefined) replicas.closeTransport(open.transport);
    }
  }

  #announce(kind: KeyKind): NewObject {
    const ckaId = crypto.randomBytes(16).toString('hex');
    this.#tell({ kind: 'trial-key', ckaId, is: 'made' });
    return { ckaId, label: labelOf(ckaId), ...kind };
  }

  /** Ignores the profile's declared gaps, because the test exists to find them. */
  #administration(profile: Profile, cryptoki = this.#cryptoki): Administration {
    return new Administration(cryptoki, this.#slot, { ...profile, lacks: [], makes: generic.makes });
  }

  #sessionKey(session: SessionHandle, profile: Profile, object: NewObject): ProbeKey {
    const { spec } = object;
    const objects = new TokenObjects(this.#cryptoki, this.#slot, profile);
    const { key: handle, publicKey: half } = objects.generate(session, object, 'temporary');
    const publicKey =
      half === undefined ? new Uint8Array(0) : readPublicKey(this.#cryptoki, session, spec.type, half);
    return { publicKey, object: { handle, spec, usages: usagesOf(object.purpose), permitted: undefined } };
  }
}

function found(administration: Administration, { ckaId, spec }: NewObject): ProbeKey {
  const { handle, attributes } = administration.find({ ckaId, kind: isSecret(spec) ? 'secret' : 'private' });
  const { usages, permitted, publicKey } = attributes;
  return { publicKey, attributes, object: { handle, spec, usages, permitted } };
}

/** Returns a view of `cryptoki` that removes one attribute from the templates of generated keys. */
function withoutAttribute(cryptoki: Cryptoki, dropped: number): Cryptoki {
  const filtered = (argument: unknown): unknown =>
    Array.isArray(argument) ? argument.filter(({ type }: Attribute) => type !== dropped) : argument;
  return new Proxy(cryptoki, {
    get: (target, name) => {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      const isGeneration = name === 'generateKey' || name === 'generateKeyPair';
      return (...given: unknown[]): unknown =>
        member.apply(target, isGeneration ? given.map(filtered) : given);
    },
  });
}

const LABEL = 'lastmile doctor';
/** The label is unique too, because a token may ignore CKA_ID. */
const labelOf = (ckaId: string): string => `${LABEL} ${ckaId.slice(0, 16)}`;

/** Checks every search result, so that a module that ignores a search attribute cannot cost the user a real key. */
function objectsOf(cryptoki: Cryptoki, session: SessionHandle, ckaId: string) {
  const marks = [
    { type: CKA.ID, value: Buffer.from(ckaId, 'hex') },
    { type: CKA.LABEL, value: Buffer.from(labelOf(ckaId)) },
  ];
  const handles = marks.flatMap((mark) =>
    cryptoki
      .findObjects(session, [mark], 16)
      .filter((handle) => cryptoki.attribute(session, handle, mark.type)?.equals(mark.value)),
  );
  return [...new Map(handles.map((handle) => [handle.toString('hex'), handle])).values()];
}

/** Reports a key as removed only if a search no longer finds it. */
export function removeProbeKeys(
  cryptoki: Cryptoki,
  session: SessionHandle,
  ckaIds: readonly string[],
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
  for (const ckaId of ckaIds)
    attempt(() => {
      const handles = objectsOf(cryptoki, session, ckaId);
      for (const handle of handles) attempt(() => cryptoki.destroyObject(session, handle));
      if (handles.length === 0 || objectsOf(cryptoki, session, ckaId).length === 0)
        tell({ kind: 'trial-key', ckaId, is: 'removed' });
    });
}
