/** Implements Audit.AttestBroker, which returns the broker's own hardware evidence. */

import { hash } from 'node:crypto';
import { leafHash } from '../../../audit/tlog/hash.ts';
import type { HardwareKind } from '../../../base/hardware-kinds.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { TpmOptions } from '../../../client/identity/tpm.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { optionalCode } from '../../../common/optional-code.ts';
import { BROKER_NONCE_BYTES, brokerBinding, tlsKeyDigest } from '../../../proto/broker-evidence.ts';
import type { AttestBrokerRequest__Output as Request } from '../../../proto/gen/lastmile/v1/AttestBrokerRequest.ts';
import { withCallSignal } from '../../wire/call-signal.ts';
import type { AuditServices } from '../audit-service.ts';
import type { OperatorMethods } from '../operator-methods.ts';

export type BrokerEvidenceSource =
  | ({ readonly kind: 'tpm' } & TpmOptions)
  | { readonly kind: Exclude<HardwareKind, 'tpm'>; readonly command: readonly string[] };

export interface BrokerAttestation {
  readonly source: () => BrokerEvidenceSource | undefined;
  /** The control listener's current certificate in PEM. */
  readonly certificate: () => string;
  readonly manifest: { readonly current: number; announce(): Promise<void> };
}

export const loadEvidenceCode = optionalCode('`broker.evidence`', () =>
  Promise.all([import('../../../client/identity/tpm.ts'), import('../../../client/identity/command.ts')]),
);

const MAX_PENDING = 8;
const MAX_ACTIVATION_BYTES = 1024;

export function serveBrokerAttestation(
  { serve, auditRead }: OperatorMethods,
  broker: BrokerAttestation,
  { reader, verifierKeys, otherOrigins, otherAddresses }: AuditServices,
): void {
  const queue = new SerialWork();
  let pending = 0;

  /** Runs one use of the hardware at a time. */
  function enqueue<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    if (pending >= MAX_PENDING) throw new Failure('BUSY', 'too many attestations of the broker are waiting');
    pending++;
    const result = queue.enqueue(async () => {
      try {
        signal.throwIfAborted();
        return await work();
      } finally {
        pending--;
      }
    });
    return result.catch((cause: unknown) => {
      signal.throwIfAborted();
      if (cause instanceof Failure) throw cause;
      throw new Failure('EVIDENCE_UNVERIFIABLE', `\`broker.evidence\` failed: ${messageOf(cause)}`, {
        cause,
      });
    });
  }

  async function readManifest() {
    // Retention may have archived the manifest of a broker that has run for a long time.
    if (!(await reader.getEntry(broker.manifest.current).catch(() => undefined)))
      await broker.manifest.announce();
    const leafIndex = broker.manifest.current;
    // An older checkpoint may predate the current log key.
    await reader.witnessedCheckpoint();
    const [entry, receipt] = await Promise.all([reader.getEntry(leafIndex), reader.getReceipt(leafIndex)]);
    const [verifierKey] = verifierKeys();
    if (!entry || !receipt || !verifierKey)
      throw new Failure('AUDIT_UNAVAILABLE', 'the runtime manifest has no receipt yet');
    return { manifest: { leafIndex, entry }, receipt, verifierKey };
  }

  serve('Audit', 'AttestBroker', async (request, permission, call) => {
    const nonce = request.nonce.subarray(0, BROKER_NONCE_BYTES).toString('hex');
    await auditRead(permission, { nonce });
    if (permission.decision.scope !== undefined) {
      throw new Failure(
        'POLICY_DENIED',
        'your role has a scope: the runtime manifest needs an unscoped role',
        { because: 'role-scoped' },
      );
    }
    checkRequest(request);
    const source = broker.source();
    if (source === undefined) {
      throw new Failure(
        'OPERATION_UNSUPPORTED',
        'this broker has no hardware evidence: set `broker.evidence` in its lastmile.yaml',
        { because: 'setting-conflict' },
      );
    }
    const [{ openTpm }, { runCommand }] = await loadEvidenceCode();
    const { kind } = source;
    const { tpmCredentialBlob: credentialBlob, tpmEncryptedSecret: encryptedSecret, tpmPcrs: pcrs } = request;
    // The rest of the broker's environment can locate credentials.
    const env = { PATH: process.env['PATH'] };
    return await withCallSignal(call, async (signal) => {
      const selectEk = async (options: TpmOptions) => {
        const first = await openTpm({ ...options, env }, signal);
        const ek = [first.ek, ...first.others][request.tpmEk];
        if (ek === undefined)
          throw new Failure('REQUEST_INVALID', `the TPM has no EK number ${request.tpmEk}`);
        return ek === first.ek ? first : await first.withEk(ek);
      };
      if (kind === 'tpm' && credentialBlob.length === 0) {
        const { keys, others } = await enqueue(signal, () => selectEk(source));
        // With this flag, the verifier refuses a certified EK that is not pinned, and the auditor asks for the next.
        const tpmKeys = Buffer.from(JSON.stringify({ ...JSON.parse(String(keys)), hasOtherEks: true }));
        return { kind, tpmKeys, tpmEkCount: others.length + 1 };
      }
      const tlsKeySha256 = tlsKeyDigest(broker.certificate());
      const logged = await readManifest();
      const binding = brokerBinding(
        request.nonce,
        tlsKeySha256,
        logged.verifierKey,
        leafHash(logged.manifest.entry),
      );
      const evidence = await enqueue(signal, async () => {
        if (source.kind === 'tpm')
          return (await selectEk(source)).evidence({ credentialBlob, encryptedSecret, pcrs }, binding);
        const output = await runCommand(
          source.command,
          { ...env, LASTMILE_BINDING: binding.toString('hex') },
          signal,
        );
        if (output.length === 0) throw new Error('it printed nothing');
        return output;
      });
      await auditRead(permission, {
        nonce,
        binding: binding.toString('hex'),
        evidenceSha256: hash('sha256', evidence),
      });
      return {
        kind,
        evidence,
        tlsKeySha256,
        ...logged,
        otherOrigins: otherOrigins(),
        otherAddresses: otherAddresses(),
      };
    });
  });
}

function checkRequest({ nonce, tpmCredentialBlob, tpmEncryptedSecret, tpmPcrs }: Request): void {
  if (nonce.length !== BROKER_NONCE_BYTES)
    throw new Failure('REQUEST_INVALID', `nonce must be ${BROKER_NONCE_BYTES} bytes`);
  if (tpmPcrs.length > 24 || tpmPcrs.some((index) => index > 23))
    throw new Failure('REQUEST_INVALID', 'a TPM has PCRs 0 to 23');
  // tpm2-tools parses these as the broker's user.
  const isTpm2b = (part: Buffer) =>
    part.length > 2 && part.length <= MAX_ACTIVATION_BYTES && part.readUInt16BE() === part.length - 2;
  const parts = [tpmCredentialBlob, tpmEncryptedSecret];
  if (parts.some((part) => part.length > 0) && !parts.every(isTpm2b))
    throw new Failure(
      'REQUEST_INVALID',
      `tpm_credential_blob and tpm_encrypted_secret must each be a TPM2B of at most ${MAX_ACTIVATION_BYTES} bytes`,
    );
}
