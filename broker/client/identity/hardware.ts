/** Produces hardware evidence, which must cover the broker's challenge, from a TPM, a callback or a command. */

import { isHardware as isHardwareKind } from '../../base/hardware-kinds.ts';
import type { GetChallengeResponse__Output } from '../../proto/gen/lastmile/v1/GetChallengeResponse.ts';
import { evidenceBinding } from '../../proto/hardware-evidence.ts';
import { LastmileError } from '../transport/errors.ts';
import type {
  EvidenceSource,
  HardwareEvidenceSource,
  IdentityOptions,
} from '../transport/identity-options.ts';
import { type CallContext, withinDeadline } from '../transport/retry.ts';
import { MAX_BYTES, runCommand } from './command.ts';
import { openTpm, type Tpm } from './tpm.ts';

/** The ID of the EK that the broker last accepted, so that a renewal does not offer the refused ones again. */
const acceptedEks = new WeakMap<HardwareEvidenceSource, string>();

export function isHardware(
  source: EvidenceSource | HardwareEvidenceSource,
): source is HardwareEvidenceSource {
  if (source.from === 'callback') return isHardwareKind(source.kind ?? '');
  return source.from === 'tpm' || (source.from === 'command' && source.kind !== 'oidc');
}

export function hardwareSources({ evidence = [] }: IdentityOptions): HardwareEvidenceSource[] {
  return [evidence].flat().filter(isHardware);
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
    const opened =
      tpmSource &&
      (await from('the TPM', () =>
        openTpm({ ...tpmSource, env: options.env }, signal, acceptedEks.get(tpmSource)),
      ));
    const [response, tpm] = opened
      ? await offerEachEk(opened, getChallenge, (ek) => from('the TPM', () => opened.withEk(ek)))
      : [await getChallenge(undefined)];
    if (tpmSource && tpm) acceptedEks.set(tpmSource, tpm.ek.id);
    const binding = evidenceBinding(response.challenge, keyThumbprint);
    const env = { ...(options.env ?? process.env), LASTMILE_BINDING: binding.toString('hex') };
    const hardware = sources.map(async (source) => {
      if (source.from === 'tpm') {
        const {
          tpmCredentialBlob: credentialBlob,
          tpmEncryptedSecret: encryptedSecret,
          tpmPcrs: pcrs,
        } = response;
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

/** Returns the challenge for the first EK that the broker accepts. @throws LastmileError the first EK's refusal */
async function offerEachEk(
  first: Tpm,
  getChallenge: (tpmKeys: Buffer) => Promise<GetChallengeResponse__Output>,
  withEk: Tpm['withEk'],
): Promise<[GetChallengeResponse__Output, Tpm]> {
  const hasOtherEks = first.others.some(({ certificates }) => certificates.length > 0);
  let refusal: LastmileError | undefined;
  for (const ek of [first.ek, ...first.others]) {
    if (refusal && ek.certificates.length === 0 && refusal.metadata['ek_certificate'] !== 'optional')
      continue;
    try {
      const tpm = ek === first.ek ? first : await withEk(ek);
      const keys = JSON.stringify({ ...JSON.parse(String(tpm.keys)), hasOtherEks });
      return [await getChallenge(Buffer.from(keys)), tpm];
    } catch (error) {
      // UNAVAILABLE: the TPM does not support this EK's algorithm.
      if (
        !(error instanceof LastmileError) ||
        !/^EVIDENCE_(UNTRUSTED|EXPIRED|INVALID|UNAVAILABLE)$/.test(error.reason)
      )
        throw error;
      refusal ??= error;
    }
  }
  if (!hasOtherEks) throw refusal;
  // Without the flag, an unlisted but certified EK gets as far as the quote, whose measurements the broker audits.
  return [await getChallenge(first.keys), first];
}

function checked(content: unknown): Buffer {
  if (!(content instanceof Uint8Array)) throw new Error('it must return a Uint8Array');
  if (content.length === 0) throw new Error('it returned nothing');
  if (content.length > MAX_BYTES) throw new Error(`it returned more than ${MAX_BYTES} bytes`);
  return Buffer.from(content);
}
