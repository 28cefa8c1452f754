/** Creates and removes the keys with which `lastmile doctor` tests a token. */

import crypto from 'node:crypto';
import type { NewObject } from '../../adapter.ts';
import type { KeyPurpose, KeySpec } from '../../algorithms.ts';
import { generic } from '../../profiles/generic.ts';
import type { Profile } from '../../profiles/profile.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { CkrError, type Cryptoki, type SessionHandle, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { Administration } from '../objects/administration.ts';
import { readPublicKey } from '../objects/find-public-key.ts';
import { text } from '../objects/new-objects.ts';
import {
  generationMechanism,
  isSecret,
  privateTemplate,
  publicTemplate,
  secretTemplate,
  usagesOf,
} from '../objects/templates.ts';
import { openForObjects } from '../sessions/token-access.ts';
import type { RequestDispatcher } from '../worker/request-dispatcher.ts';

export interface ProbeKey {
  /** DER SubjectPublicKeyInfo, or empty for a secret key. */
  readonly publicKey: Uint8Array;
  readonly object: Omit<Parameters<RequestDispatcher['bind']>[1], 'knownGood' | 'placement'>;
}

const LABEL = 'lastmile doctor';
/** Codes that mean that the key type is unsupported, so retrying with a token object is pointless. */
const UNSUPPORTED_CODES: ReadonlySet<string> = new Set([
  'CKR_MECHANISM_INVALID',
  'CKR_FUNCTION_NOT_SUPPORTED',
  'CKR_CURVE_NOT_SUPPORTED',
  'CKR_PARAMETER_SET_NOT_SUPPORTED',
]);

/**
 * Caches one session key per type and purpose. TPMs and smart cards have no session objects, so there it is a token
 * object, whose CKA_ID is reported first so that `removeProbeKeys` can destroy it even after a crash.
 */
export class ProbeKeys {
  readonly #cryptoki: Cryptoki;
  readonly #profile: Profile;
  readonly #administration: Administration;
  /** Owns the session objects. */
  readonly #session: SessionHandle;
  readonly #tell: (finding: DoctorFinding) => void;
  readonly #known = new Map<string, ProbeKey | string>();

  constructor(
    cryptoki: Cryptoki,
    slot: SlotHandle,
    profile: Profile,
    tell: (finding: DoctorFinding) => void,
  ) {
    this.#cryptoki = cryptoki;
    this.#profile = profile;
    this.#administration = new Administration(cryptoki, slot, {
      ...profile,
      // Ignore the profile's declared gaps, because the test exists to find them.
      lacks: [],
      makes: generic.makes,
    });
    this.#session = openForObjects(cryptoki, slot);
    this.#tell = tell;
  }

  /** Returns the key, or the reason that it could not be created. */
  key(spec: KeySpec, purpose: KeyPurpose): ProbeKey | string {
    const name = `${JSON.stringify(spec)} ${purpose}`;
    const known = this.#known.get(name);
    if (known !== undefined) return known;
    const made = this.#create({ ckaId: crypto.randomBytes(16).toString('hex'), label: LABEL, spec, purpose });
    this.#known.set(name, made);
    return made;
  }

  #create(object: NewObject): ProbeKey | string {
    try {
      return this.#sessionKey(object);
    } catch (error) {
      if (!(error instanceof CkrError) || UNSUPPORTED_CODES.has(error.name)) return text(error);
    }
    try {
      return this.#tokenKey(object);
    } catch (error) {
      return text(error);
    }
  }

  #sessionKey(object: NewObject): ProbeKey {
    const { spec } = object;
    const how = generationMechanism(spec);
    // Claim more usages than the key has, and let the token enforce the real ones.
    const usages = spec.type === 'aes' ? usagesOf('encrypt') : ['sign', 'verify', 'decrypt'];
    if (isSecret(spec)) {
      const template = secretTemplate(object, 'temporary', this.#profile, 'generated');
      const handle = this.#cryptoki.generateKey(this.#session, how, template);
      return { publicKey: new Uint8Array(0), object: { handle, spec, usages, permitted: undefined } };
    }
    const pair = this.#cryptoki.generateKeyPair(
      this.#session,
      how,
      publicTemplate(object, 'temporary', this.#profile),
      privateTemplate(object, 'temporary', this.#profile),
    );
    const publicKey = readPublicKey(this.#cryptoki, this.#session, spec.type, pair.publicKey);
    return { publicKey, object: { handle: pair.privateKey, spec, usages, permitted: undefined } };
  }

  #tokenKey(object: NewObject): ProbeKey {
    const { ckaId, spec } = object;
    const query = { ckaId, kind: isSecret(spec) ? 'secret' : 'private' } as const;
    this.#tell({ kind: 'trial-key', ckaId, is: 'made' });
    this.#administration.generate(object);
    const { handle, attributes } = this.#administration.find(query);
    const { usages, permitted, publicKey } = attributes;
    return { publicKey, object: { handle, spec, usages, permitted } };
  }
}

/** Runs in a new process: the creator may have crashed, and the TPM module holds a failed key until it unloads. */
export function removeProbeKeys(
  administration: Administration,
  ckaIds: readonly string[],
  tell: (finding: DoctorFinding) => void,
): void {
  for (const ckaId of ckaIds) {
    for (const kind of ['private', 'secret'] as const) administration.destroy({ ckaId, kind });
    tell({ kind: 'trial-key', ckaId, is: 'removed' });
  }
}
