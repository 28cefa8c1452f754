/** Produces hardware evidence, which must cover the broker's challenge, from a TPM, a callback or a command. */

import type { GetChallengeResponse__Output } from '../../proto/gen/lastmile/v1/GetChallengeResponse.ts';
import { evidenceBinding } from '../../proto/hardware-evidence.ts';
import { isHardware as isHardwareKind } from '../../proto/hardware-kinds.ts';
import { LastmileError } from '../transport/errors.ts';
import type {
  EvidenceSource,
  HardwareEvidenceSource,
  IdentityOptions,
} from '../transport/identity-options.ts';
import { type CallContext, withinDeadline } from '../transport/retry.ts';
import { MAX_BYTES, runCommand } from './command.ts';
import { openTpm } from './tpm.ts';

export function isHardware(
  source: EvidenceSource | HardwareEvidenceSource,
): source is HardwareEvidenceSource {
  if (source.from === 'callback') return isHardwareKind(source.kind ?? '');
  return source.from === 'tpm' || (source.from === 'command' && source.kind !== 'oidc');
}

export function hardwareSources({ evidence = [] }: IdentityOptions): HardwareEvidenceSource[] {
  return [evidence].flat().filter(isHardware);
}

export function olderBroker(): LastmileError {
  const text =
    'the broker is too old for hardware evidence: upgrade it, or remove that source from `evidence`';
  return new LastmileError('PROTOCOL_MISMATCH', text, { code: 'UNIMPLEMENTED', performed: 'no' });
}

/** Fetches a challenge, and returns it with the evidence of each hardware source. @throws LastmileError */
export async function answerChallenge(
  getChallenge: (tpmKeys: Buffer | undefined) => Promise<GetChallengeResponse__Output>,
  keyThumbprint: string,
  options: IdentityOptions,
  context: CallContext,
): Promise<{ challenge: Buffer; hardware: { kind: string; content: Buffer }[] }> {
  const sources = hardwareSources(options);
  const tpmSource = sources.find((source) => source.from === 'tpm');
  const over = new AbortController();
  const { signal } = over;
  const from = async <T>(name: string, produce: () => Promise<T>): Promise<T> => {
    try {
      return await withinDeadline(produce(), context, 'no');
    } catch (cause) {
      if (cause instanceof LastmileError && cause.reason === 'EVIDENCE_UNAVAILABLE') throw cause;
      const isLate = cause instanceof LastmileError && cause.reason === 'DEADLINE_EXCEEDED';
      const why = isLate
        ? 'it did not answer in time'
        : cause instanceof Error
          ? cause.message
          : String(cause);
      const details = { code: 'UNAUTHENTICATED', performed: 'no', cause } as const;
      throw new LastmileError('EVIDENCE_UNAVAILABLE', `no evidence from ${name}: ${why}`, details);
    }
  };
  try {
    const tpm =
      tpmSource && (await from('the TPM', () => openTpm({ tcti: tpmSource.tcti, env: options.env }, signal)));
    const response = await getChallenge(tpm?.keys);
    const binding = evidenceBinding(response.challenge, keyThumbprint);
    const env = { ...(options.env ?? process.env), LASTMILE_BINDING: binding.toString('hex') };
    const hardware = sources.map(async (source) => {
      if (source.from === 'tpm') {
        const {
          tpmCredentialBlob: credentialBlob,
          tpmEncryptedSecret: encryptedSecret,
          tpmPcrs: pcrs,
        } = response;
        if (credentialBlob.length === 0) throw olderBroker();
        const activation = { credentialBlob, encryptedSecret, pcrs };
        return { kind: 'tpm', content: await from('the TPM', () => tpm!.evidence(activation, binding)) };
      }
      const content = await (source.from === 'callback'
        ? from('the callback', async () => checked(await source.get({ binding, signal })))
        : from(`the command \`${source.command[0]}\``, () =>
            runCommand(source.command, env, signal).then(checked),
          ));
      return { kind: source.kind, content };
    });
    return { challenge: response.challenge, hardware: await Promise.all(hardware) };
  } finally {
    over.abort();
  }
}

function checked(content: unknown): Buffer {
  if (!(content instanceof Uint8Array)) throw new Error('it must return a Uint8Array');
  if (content.length === 0) throw new Error('it returned nothing');
  if (content.length > MAX_BYTES) throw new Error(`it returned more than ${MAX_BYTES} bytes`);
  return Buffer.from(content);
}
