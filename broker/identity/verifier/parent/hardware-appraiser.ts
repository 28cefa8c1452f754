/** Appraises hardware evidence. The verifiers parse it, and this class applies each source's `require` and template. */

import { createHmac, hash, randomBytes } from 'node:crypto';
import type { AppraisedEvidence } from '../../../../policy/names/attested.ts';
import { parseSpiffeId } from '../../../../policy/names/spiffe-id.ts';
import type { HardwareKind } from '../../../base/hardware-kinds.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { isDefaultMeasurement } from '../../../proto/default-measurements.ts';
import { evidenceBinding } from '../../../proto/hardware-evidence.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { claimNames, PINS } from '../../hardware/claims.ts';
import { MeasuredFailure } from '../../hardware/measured-failure.ts';
import type { HardwareSource } from '../../hardware/source.ts';
import { fillTemplate } from '../../oidc/id-template.ts';
import type { HardwareAppraisal } from '../appraiser.ts';
import type { HardwareRequest, HardwareResponse } from '../protocol.ts';
import { ProviderFailure } from '../provider-failure.ts';
import type { VerifierProcess } from './verifier-process.ts';

type HardwareVerifier = Pick<
  VerifierProcess<HardwareSource, HardwareRequest, HardwareResponse>,
  'trust' | 'ask' | 'status'
>;

interface Presented {
  readonly kind: HardwareKind;
  readonly content: Uint8Array;
  readonly challenge: Uint8Array;
  /** RFC 7638 thumbprint of the key that the caller proved it holds. */
  readonly jkt: string;
  /** True if no other evidence names the workload, so that a source's template must. */
  readonly needsIdentity: boolean;
  readonly now: number;
}

export interface TpmActivation {
  readonly tpmCredentialBlob: Buffer;
  readonly tpmEncryptedSecret: Buffer;
  readonly tpmPcrs: readonly number[];
}

const MAX_KEYS_BYTES = 16 * 1024;
/** Enough for an Intel quote with its collateral. */
const MAX_EVIDENCE_BYTES = 64 * 1024;

export class HardwareAppraiser {
  readonly verifiers: Readonly<Record<'tpm' | 'enclave', HardwareVerifier>>;
  /** Derives each challenge's activation seed. Challenges do not outlive the process, so neither does this key. */
  readonly #seedKey = randomBytes(32);
  /** Keyed by signer ID. */
  #sources: ReadonlyMap<string, HardwareSource> = new Map();
  /** `SIGNER.EK` for each EK in an `ek_file`, so that removing a line revokes only that machine's credentials. */
  #machines: ReadonlySet<string> = new Set();

  constructor(verifiers: HardwareAppraiser['verifiers']) {
    this.verifiers = verifiers;
  }

  /** Replaces the trusted sources immediately. Any change, except to collateral, CRLs or EK lists, revokes a source's credentials. */
  async trust(sources: readonly HardwareSource[]): Promise<void> {
    const signer = (source: HardwareSource) =>
      hash(
        'sha256',
        JSON.stringify({ ...source, collateral: undefined, crls: undefined, eks: listedEks(source) && true }),
        'base64url',
      );
    this.#sources = new Map(sources.map((source) => [signer(source), source]));
    this.#machines = new Set(
      [...this.#sources].flatMap(([id, source]) => listedEks(source)?.map((ek) => `${id}.${ek}`) ?? []),
    );
    await Promise.all([
      this.verifiers.tpm.trust(sources.filter(({ type }) => type === 'tpm')),
      this.verifiers.enclave.trust(sources.filter(({ type }) => type !== 'tpm')),
    ]);
  }

  isTrusted(signer: string): boolean {
    return this.#sources.has(signer) || this.#machines.has(signer);
  }

  /** Encrypts a secret that only a TPM with both keys can recover. @throws Failure EVIDENCE_*, BUSY */
  async activate(keys: Uint8Array, challenge: Uint8Array, now: number): Promise<TpmActivation> {
    if (keys.length > MAX_KEYS_BYTES)
      throw new Failure('EVIDENCE_INVALID', `tpm_keys is larger than ${MAX_KEYS_BYTES} bytes`);
    const sources = this.#sourcesOf('tpm');
    // The quote covers the PCRs of all sources, because `require` decides only later which source applies.
    const pcrs = new Set(sources.flatMap(([, source]) => (source.type === 'tpm' ? source.pcrs : [])));
    return await firstTrusting(sources, async (_signer, source) => {
      const response = await this.#ask(source, keys, challenge, { now });
      if (!('credentialBlob' in response)) throw new Error('the verifier returned no activation');
      return {
        tpmCredentialBlob: Buffer.from(response.credentialBlob, 'base64'),
        tpmEncryptedSecret: Buffer.from(response.encryptedSecret, 'base64'),
        tpmPcrs: [...pcrs].sort((a, b) => a - b),
      };
    }).catch((cause: unknown) => {
      const isOptional = sources.some(([, one]) => one.type === 'tpm' && one.ekCertificate === 'optional');
      if (!isOptional || !(cause instanceof Failure) || !cause.reason.startsWith('EVIDENCE_')) throw cause;
      // Deriving an EK is slow, so the client tries those without a certificate only after this hint.
      throw new Failure(cause.reason, cause.message, { cause, metadata: { ek_certificate: 'optional' } });
    });
  }

  /** @throws Failure EVIDENCE_*, BUSY; Error if the verifier exceeds the source's scope */
  async appraise({
    kind,
    content,
    challenge,
    jkt,
    needsIdentity,
    now,
  }: Presented): Promise<HardwareAppraisal> {
    if (content.length > MAX_EVIDENCE_BYTES)
      throw new Failure(
        'EVIDENCE_INVALID',
        `the ${kind} evidence is larger than ${MAX_EVIDENCE_BYTES} bytes`,
      );
    const all = this.#sourcesOf(kind);
    const naming = all.filter(([, source]) => needsIdentity && source.spiffeId !== undefined);
    const binding = evidenceBinding(challenge, jkt).toString('hex');
    return await firstTrusting(naming.length > 0 ? naming : all, async (signer, source) => {
      const response = await this.#ask(source, content, challenge, { binding, now });
      const names = claimNames(source);
      if (!('claims' in response) || Object.keys(response.claims).some((name) => !names.includes(name)))
        throw new Error(`the verifier returned a result that ${source.name} cannot vouch for`);
      // The verifier may have used settings that were replaced while the request waited.
      if (!this.isTrusted(signer))
        throw new Failure(
          'EVIDENCE_UNVERIFIABLE',
          `${source.name} was changed during appraisal: attest again`,
        );
      const evidence: AppraisedEvidence = {
        kind,
        strength: 'hardware-signed',
        issuer: source.name,
        sub: response.sub,
        claims: response.claims,
        issuedAt: Math.floor(now),
        isBearer: false,
        digest: hash('sha256', content),
      };
      const spiffeId = mapMeasurements(evidence, source, needsIdentity);
      return {
        spiffeId: spiffeId !== undefined ? parseSpiffeId(spiffeId) : undefined,
        evidence,
        keptBytes: content,
        signer: listedEks(source) ? `${signer}.${evidence.claims['ek']}` : signer,
      };
    });
  }

  #sourcesOf(kind: HardwareKind): [string, HardwareSource][] {
    const found = [...this.#sources].filter(([, { type }]) => type === kind);
    if (found.length > 0) return found;
    throw new Failure('EVIDENCE_UNTRUSTED', `this broker is not configured for evidence of the kind ${kind}`);
  }

  async #ask(
    { name, type }: HardwareSource,
    content: Uint8Array,
    challenge: Uint8Array,
    rest: Pick<HardwareRequest, 'binding' | 'now'>,
  ): Promise<HardwareResponse> {
    const response = await this.verifiers[type === 'tpm' ? 'tpm' : 'enclave'].ask({
      source: name,
      content: Buffer.from(content).toString('base64'),
      seed: type === 'tpm' ? createHmac('sha256', this.#seedKey).update(challenge).digest('hex') : '',
      ...rest,
    });
    if (!('reason' in response)) return response;
    const { reason, message } = response;
    // Hardware evidence answers a fresh challenge, so only the certificates and CRLs behind it can expire.
    if (reason === 'EVIDENCE_EXPIRED' || reason === 'EVIDENCE_UNVERIFIABLE') {
      throw new ProviderFailure({ fault: 'collateral-unusable', provider: name }, reason, message);
    }
    throw new Failure(reason as Reason, message);
  }
}

function listedEks(source: HardwareSource): readonly string[] | undefined {
  return source.type === 'tpm' ? source.eks : undefined;
}

/** Tries the sources in order. If all refuse, a refusal of authentic measurements is reported in preference. */
async function firstTrusting<T>(
  sources: readonly [string, HardwareSource][],
  attempt: (signer: string, source: HardwareSource) => Promise<T>,
): Promise<T> {
  const refusals: Failure[] = [];
  for (const [signer, source] of sources) {
    try {
      return await attempt(signer, source);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      // A later source may accept an expired EK certificate.
      if (source.type === 'tpm' && error.reason === 'EVIDENCE_EXPIRED') refusals.unshift(error);
      else if (error.reason === 'EVIDENCE_UNTRUSTED') refusals.push(error);
      else throw error;
    }
  }
  throw refusals.find(({ metadata }) => 'issuer' in metadata) ?? refusals[0];
}

/** Checks `require` and fills the template. A refusal carries the measurements to the caller and the audit log. */
function mapMeasurements(
  evidence: AppraisedEvidence,
  source: HardwareSource,
  needsIdentity: boolean,
): string | undefined {
  const { claims } = evidence;
  const refuse = (name: string, problem = 'does not have a value required'): never => {
    throw new MeasuredFailure(
      [evidence],
      'EVIDENCE_UNTRUSTED',
      `the claim \`${name}\` ${problem} for ${source.name}`,
      {
        metadata: { issuer: source.name, ...claims },
      },
    );
  };
  for (const [name, allowed] of Object.entries(source.require))
    if (!allowed.includes(claims[name] ?? '')) refuse(name);
  const eks = listedEks(source);
  if (eks?.includes(claims['ek'] ?? '') === false) refuse('ek', 'is not listed in `ek_file`');
  if (!needsIdentity || source.spiffeId === undefined) return undefined;
  const used = new Set([...Object.keys(source.require), ...(eks ? ['ek'] : [])]);
  const spiffeId = fillTemplate(source.spiffeId, (name) => {
    used.add(name);
    return claims[name] ?? refuse(name);
  });
  for (const candidates of PINS[source.type]) {
    const pins = candidates.filter((name) => used.has(name));
    if (pins.every((name) => isDefaultMeasurement(claims[name]!)))
      refuse(pins[0]!, 'has a default value, as in an unsigned or unmeasured image, and yields no identity');
  }
  return spiffeId;
}
