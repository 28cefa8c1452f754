/** Pairs a key's versions with their certificates, and tells the broker when a rotation may proceed. */

import { createHash, createPublicKey, type X509Certificate } from 'node:crypto';
import { hostname } from 'node:os';
import { isAlgorithm, isSignatureAlgorithm, type SignatureAlgorithm } from '../../../base/algorithms.ts';
import { publicKeyOfJwk } from '../../../base/jwk.ts';
import { LastmileError, type PublicKey, type PublicKeyInput } from '../../client.ts';
import type { Agent } from '../core/agent.ts';
import { chainOf, fileOf, validityProblem } from './certificates.ts';
import type { KeyVersion } from './objects.ts';

const MAX_EARLIER_VERSIONS = 16;
/** The broker audits each refused confirmation, such as that of a version that no rotation waits for. */
const CONFIRM_RETRY_MS = 30_000;

export interface ChainedVersion extends KeyVersion {
  /** Empty if the version has no certificate. */
  readonly chain: readonly X509Certificate[];
}

export class KeyVersions {
  readonly #agent: Agent;
  readonly #key: string;
  readonly #warn: (message: string) => void;
  /** Also remembers missing versions, because the broker audits each refusal. */
  readonly #fetched = new Map<number, KeyVersion | undefined>();
  /** The chain that each version was last shown with. */
  readonly #served: Map<number, readonly X509Certificate[]>;
  #published: PublicKey | undefined;
  #hasSigned = false;
  #confirmAt = 0;
  /** The version behind the key's plain label. */
  shown: ChainedVersion | undefined;
  /** Every version seen so far, in any state: an application may still be configured with it. */
  all: readonly ChainedVersion[] = [];

  constructor(
    agent: Agent,
    key: string,
    warn: (message: string) => void,
    served: Map<number, readonly X509Certificate[]> = new Map(),
  ) {
    this.#served = served;
    this.#agent = agent;
    this.#key = key;
    this.#warn = warn;
  }

  get hasCertificate(): boolean {
    return this.all.some(({ chain }) => chain.length > 0);
  }

  /** @returns false if the token cannot show the key */
  async update(certificates: readonly X509Certificate[]): Promise<boolean> {
    const published = await this.#publicKey({ passive: true });
    if (published === undefined) return false;
    const { version, next, activeVersions = [] } = published;
    if (this.#fetched.set(version, keyVersion(published)).get(version) === undefined) {
      this.#warn(
        `${this.#key} is not shown: it has a different key pair on each token; use a replicated key`,
      );
      return false;
    }
    const earlier = Array.from(
      { length: Math.min(version - 1, MAX_EARLIER_VERSIONS) },
      (_, at) => version - 1 - at,
    );
    const active = [version, ...activeVersions];
    for (const one of [
      ...active,
      ...(certificates.length > 0 ? earlier : []),
      ...(next ? [next.version] : []),
    ]) {
      const known = this.#fetched.get(one);
      if (known && known.algorithms.length > 0) continue;
      if (!known && this.#fetched.has(one) && !activeVersions.includes(one)) continue;
      const found =
        one === next?.version
          ? nextVersion(published)
          : keyVersion(await this.#publicKey({ version: one, passive: true }));
      this.#fetched.set(one, found);
    }
    this.#published = published;
    this.all = [...this.#fetched.values()]
      .flatMap((one) => (one ? { ...one, chain: this.#chainOf(one, certificates) } : []))
      .sort((one, other) => other.version - one.version);
    const usable = this.all.filter((one) => active.includes(one.version));
    const certified = [...usable, ...this.all].filter(
      (one) => one.version <= version && one.chain.length > 0,
    );
    this.shown =
      usable.find(isCertified) ??
      certified.find((one) => usable.includes(one) && one.version === this.shown?.version) ??
      certified[0] ??
      usable[0]!;
    this.#served.set(this.shown.version, this.shown.chain);
    if (this.shown.version !== version)
      this.#warn(
        `${this.#key} stays at version ${this.shown.version}: add a certificate for version ${version}`,
      );
    await this.#report();
    return true;
  }

  /** Call it before each signature. Signatures pin a version, so the broker then awaits an acknowledgement. */
  async beforeSigning(): Promise<void> {
    if (this.#hasSigned) return;
    this.#hasSigned = true;
    await this.#report();
  }

  /** A served certificate outlasts the removal or replacement of its file, also for a rollback. */
  #chainOf({ version, publicKey }: KeyVersion, certificates: readonly X509Certificate[]): X509Certificate[] {
    const chain = chainOf(publicKey, certificates);
    const problem = chain[0] && validityProblem(chain[0]);
    if (problem) this.#warn(`the certificate of ${this.#key}@${version} in ${fileOf(chain[0]!)} ${problem}`);
    if (isCertified({ chain })) return chain;
    const served = chainOf(publicKey, this.#served.get(version) ?? []);
    if (served.length === 0) return chain;
    if (!problem && this.shown?.version === version)
      this.#warn(`the certificate of ${this.#key}@${version} has left the folder, and stays in use`);
    return served;
  }

  async #report(): Promise<void> {
    const { next, needs } = this.#published!;
    if (this.hasCertificate) await this.#hold(this.#published!, this.shown!);
    else if (this.#hasSigned && next !== undefined && !needs)
      await this.#publicKey({ version: next.version });
  }

  async #hold({ next, needs, mayConfirm }: PublicKey, shown: KeyVersion): Promise<void> {
    const key = this.#key;
    const ready = this.all.find((one) => one.version === next?.version && isCertified(one));
    const { version } = ready ?? shown;
    // The hold belongs to the folder, so it outlasts this connection and this process, unless a job never uses the key.
    const folder = `${hostname()} ${this.#agent.settings.text('certificates')}`;
    await this.#publicKey({
      version,
      passive: this.#agent.isJob && !this.#hasSigned && this.#agent.settings.text('current') === undefined,
      holder: createHash('sha256').update(folder).digest('hex').slice(0, 16),
    });
    if (next === undefined) return;
    if (ready === undefined)
      this.#warn(`the rotation of ${key} waits: add a certificate for version ${next.version}`);
    else if (mayConfirm && needs === 'certificate' && performance.now() >= this.#confirmAt)
      await this.#agent
        .call(`pkcs11: confirm ${key}@${version}`, (client, options) =>
          client.confirmKeyVersion({ key, version }, options),
        )
        .catch(() => {
          this.#confirmAt = performance.now() + CONFIRM_RETRY_MS;
        });
  }

  /** Returns undefined if the broker refuses this key or version, so that the other keys are still listed. */
  async #publicKey(input: Omit<PublicKeyInput, 'key'>): Promise<PublicKey | undefined> {
    const key = this.#key;
    try {
      const label = `pkcs11: read the public key of ${key}`;
      return await this.#agent.call(label, (client, options) =>
        client.getPublicKey({ key, ...input, all: true }, options),
      );
    } catch (error) {
      const refusals = ['POLICY_DENIED', 'REQUEST_INVALID', 'KEY_UNUSABLE'];
      if (error instanceof LastmileError && refusals.includes(error.reason)) return undefined;
      throw error;
    }
  }
}

function isCertified({ chain: [leaf] }: Pick<ChainedVersion, 'chain'>): boolean {
  return leaf !== undefined && validityProblem(leaf) === undefined;
}

/** The token has mechanisms for ECDSA and RSA signatures. */
const IS_SUPPORTED = {
  ES256: true,
  ES384: true,
  ES512: true,
  Ed25519: false,
  RS256: true,
  RS384: true,
  RS512: true,
  PS256: true,
  PS384: true,
  PS512: true,
  'ML-DSA-44': false,
  'ML-DSA-65': false,
  'ML-DSA-87': false,
  ES256K: true,
} satisfies Record<SignatureAlgorithm, boolean>;
/** The names by which a newer broker would report further such algorithms. */
const NEWER_NAMES = /^(ES|RS|PS)\d+K?$/;

export function isSupported(algorithm: string): boolean {
  if (!isAlgorithm(algorithm)) return NEWER_NAMES.test(algorithm);
  return isSignatureAlgorithm(algorithm) && IS_SUPPORTED[algorithm];
}

/** Returns undefined unless the version is one RSA or EC key pair. */
export function keyVersion(published: PublicKey | undefined): KeyVersion | undefined {
  if (published === undefined || published.otherJwks.length > 0) return undefined;
  const { version, algorithms, pem } = published;
  return algorithms.some(isSupported) ? { version, algorithms, publicKey: createPublicKey(pem) } : undefined;
}

/** The next version has no algorithms until it is active, so it gets no objects. */
function nextVersion({ next }: PublicKey): KeyVersion | undefined {
  const [jwk, ...others] = next!.jwks;
  if (others.length > 0 || (jwk?.['kty'] !== 'RSA' && jwk?.['kty'] !== 'EC')) return undefined;
  return { version: next!.version, algorithms: [], publicKey: publicKeyOfJwk(jwk) };
}
