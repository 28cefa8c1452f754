/** Challenges a broker for hardware evidence, and appraises it in the sandboxed verifier that brokers use for workloads. */

import { randomBytes } from 'node:crypto';
import { systemTimers } from '../../../../../hsm-adapters/processes/child-process.ts';
import { treeRoot } from '../../../../../hsm-adapters/processes/isolation.ts';
import { leafHash } from '../../../../audit/tlog/hash.ts';
import { parseVerifierKey } from '../../../../audit/tlog/note.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { checkReceipt } from '../../../../evidence/shared/check-receipt.ts';
import type { HardwareSource } from '../../../../identity/hardware/source.ts';
import { VerifierProcess } from '../../../../identity/verifier/parent/verifier-process.ts';
import type { HardwareRequest, HardwareResponse } from '../../../../identity/verifier/protocol.ts';
import { BROKER_NONCE_BYTES, brokerBinding, tlsKeyDigest } from '../../../../proto/broker-evidence.ts';
import type { AttestBrokerRequest } from '../../../../proto/gen/lastmile/v1/AttestBrokerRequest.ts';
import type { MemberAddress__Output } from '../../../../proto/gen/lastmile/v1/MemberAddress.ts';
import type { CliContext } from '../../../shared/context.ts';

export interface BrokerAppraisal {
  readonly origin: string;
  readonly otherOrigins: readonly string[];
  readonly otherAddresses: readonly MemberAddress__Output[];
  /** Empty if the measurements are the expected ones. */
  readonly problems: readonly string[];
  /** The claims that the hardware signed, and the names of those that the auditor pinned. */
  readonly measured: Readonly<Record<string, string>>;
  readonly pinned: readonly string[];
  readonly selfReported: Readonly<Record<string, unknown>>;
  /** The binding and its inputs, for a second verifier. */
  readonly bound: Readonly<
    Record<'binding' | 'nonce' | 'tlsKeySha256' | 'verifierKey' | 'manifestLeafHash', string>
  >;
  readonly manifest: { readonly leafIndex: number; readonly entry: Buffer; readonly receipt: string };
  readonly evidence: Buffer;
}

const MAX_EKS = 16;
const MAX_EVIDENCE_BYTES = 64 * 1024;
const mismatch = (message: string): CliError => new CliError(EXIT.unverified, message);

export class BrokerAppraiser implements AsyncDisposable {
  readonly #source: HardwareSource;
  readonly #verifier: VerifierProcess<HardwareSource, HardwareRequest, HardwareResponse>;

  constructor(context: CliContext, source: HardwareSource) {
    this.#source = source;
    this.#verifier = new VerifierProcess({
      name: source.type === 'tpm' ? 'tpm-verifier' : 'enclave-verifier',
      user: undefined,
      root: treeRoot(),
      timers: systemTimers,
      log: (_level, line) => context.warn?.(line),
    });
    void this.#verifier.trust([source]);
  }

  /** @throws CliError with exit code 4 unless the evidence is authentic, fresh and from the client's own peer */
  async appraise(
    client: ControlClient,
    trustedKeys: readonly string[] | undefined,
  ): Promise<BrokerAppraisal> {
    const nonce = randomBytes(BROKER_NONCE_BYTES);
    // The seed never leaves this machine: whoever knows it can skip the TPM's credential activation.
    const seed = randomBytes(32).toString('hex');
    const response = await this.#call(client, { nonce, ...(await this.#activation(client, nonce, seed)) });
    const { manifest, receipt, verifierKey, evidence, otherOrigins, otherAddresses } = response;
    if (!manifest) throw mismatch('the response has no runtime manifest');
    const tlsKey = tlsKeyDigest(client.brokerCertificate!);
    if (!tlsKey.equals(response.tlsKeySha256))
      throw mismatch(
        "the evidence is for another TLS key than this connection's: something relays the connection, or the broker replaced its key during this command",
      );
    const leaf = leafHash(manifest.entry);
    const binding = brokerBinding(nonce, tlsKey, verifierKey, leaf).toString('hex');
    const result = await this.#verify(evidence, { seed, binding });
    if (!('claims' in result)) throw refusal(result);
    checkReceipt(receipt, leaf, manifest.leafIndex, [verifierKey]);
    if (trustedKeys) checkReceipt(receipt, leaf, manifest.leafIndex, trustedKeys);
    const { kind, detail } = JSON.parse(String(manifest.entry));
    if (kind !== 'software-generation')
      throw mismatch(`entry ${manifest.leafIndex} is not a runtime manifest`);
    const source = this.#source;
    const pins = Object.entries(source.require);
    if (source.type === 'tpm' && source.eks) pins.push(['ek', source.eks]);
    return {
      origin: parseVerifierKey(verifierKey).name,
      otherOrigins,
      otherAddresses,
      problems: pins
        .filter(([name, allowed]) => !allowed.includes(result.claims[name] ?? ''))
        .map(([name]) => `${name} does not have an expected value`),
      measured: result.claims,
      pinned: [...new Set(pins.map(([name]) => name))],
      selfReported: { ...detail },
      bound: {
        binding,
        nonce: nonce.toString('hex'),
        tlsKeySha256: tlsKey.toString('hex'),
        verifierKey,
        manifestLeafHash: leaf.toString('hex'),
      },
      manifest: { ...manifest, receipt },
      evidence,
    };
  }

  /** Returns a credential for the first of the TPM's EKs that the source accepts. Other hardware needs none. */
  async #activation(client: ControlClient, nonce: Buffer, seed: string): Promise<AttestBrokerRequest> {
    const source = this.#source;
    if (source.type !== 'tpm') return {};
    let first: CliError | undefined;
    for (let tpmEk = 0, count = 1; tpmEk < Math.min(count, MAX_EKS); tpmEk++) {
      // A TPM may lack the algorithm of a later EK, which must not hide the mismatch.
      const offer = await this.#call(client, { nonce, tpmEk }).catch((error) =>
        first ? undefined : Promise.reject(error),
      );
      if (offer === undefined) continue;
      count = offer.tpmEkCount;
      const result = await this.#verify(offer.tpmKeys, { seed });
      if ('credentialBlob' in result)
        return {
          tpmEk,
          tpmCredentialBlob: Buffer.from(result.credentialBlob, 'base64'),
          tpmEncryptedSecret: Buffer.from(result.encryptedSecret, 'base64'),
          tpmPcrs: [...source.pcrs],
        };
      first ??= refusal(result);
    }
    throw first;
  }

  async #call(client: ControlClient, request: AttestBrokerRequest) {
    const response = await client.audit('AttestBroker', request);
    if (response.kind === this.#source.type) return response;
    throw mismatch(`the broker has ${response.kind} evidence, but you expect ${this.#source.type}`);
  }

  #verify(content: Buffer, rest: Pick<HardwareRequest, 'seed' | 'binding'>): Promise<HardwareResponse> {
    if (content.length > MAX_EVIDENCE_BYTES)
      throw mismatch(`EVIDENCE_INVALID: the evidence is larger than ${MAX_EVIDENCE_BYTES} bytes`);
    return this.#verifier.ask({
      source: this.#source.name,
      content: content.toString('base64'),
      now: Date.now(),
      ...rest,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#verifier.trust([]);
  }
}

function refusal(result: HardwareResponse): CliError {
  if (!('reason' in result)) throw new Error('the verifier returned the wrong kind of result');
  const why =
    result.reason === 'EVIDENCE_WRONG_HOLDER'
      ? 'the evidence does not cover this nonce, TLS key, log key and manifest, so it was replayed, relayed or altered'
      : result.message.replace(
          'give the client one as `ekCertificateFile`',
          'set `broker.evidence.ek_certificate_file`',
        );
  return mismatch(`${result.reason}: ${why}`);
}
