/** Produces hardware evidence, which must cover the broker's challenge, from a TPM, a callback or a command. */

import { execFile } from 'node:child_process';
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
import { openTpm } from './tpm.ts';

const MAX_BYTES = 256 * 1024;
const MAX_STDERR_CHARS = 500;

export function isHardware(
  source: EvidenceSource | HardwareEvidenceSource,
): source is HardwareEvidenceSource {
  if (source.from === 'callback') return isHardwareKind(source.kind ?? '');
  return source.from === 'tpm' || source.from === 'command';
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
            run(source.command, binding, options, signal).then(checked),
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

function run(
  [program, ...args]: readonly string[],
  binding: Buffer,
  { env = process.env }: IdentityOptions,
  signal: AbortSignal,
): Promise<Buffer> {
  const settings = { env: { ...env, LASTMILE_BINDING: binding.toString('hex') }, maxBuffer: MAX_BYTES };
  return new Promise((resolve, reject) => {
    const child = execFile(program!, args, { ...settings, encoding: 'buffer' }, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout);
      const { code, signal: killedBy } = error;
      let why = `it exited with ${code ?? killedBy}`;
      if (code === 'ERR_CHILD_PROCESS_STDIO_MAXBUFFER') why = `it printed more than ${MAX_BYTES} bytes`;
      else if (typeof code === 'string') why = `it cannot be started (${code})`;
      const said = String(stderr)
        .replace(/[\p{C}\s]+/gu, ' ')
        .trim()
        .slice(-MAX_STDERR_CHARS);
      reject(new Error(said === '' ? why : `${why}: ${said}`));
    });
    child.stdin?.end();
    signal.addEventListener('abort', () => {
      child.kill('SIGKILL');
      // The command's own children may hold the pipes open, which would keep this process alive.
      child.stdout?.destroy();
      child.stderr?.destroy();
    });
  });
}
