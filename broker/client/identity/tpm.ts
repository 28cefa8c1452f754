/** Produces TPM 2.0 evidence through tpm2-tools. */

import { setTimeout as sleep } from 'node:timers/promises';
import { readSecretFile } from '../../common/text/secret-path.ts';
import { LastmileError, Retryable } from '../transport/errors.ts';
import { type EndorsementKey, listEndorsementKeys } from './endorsement-keys.ts';
import { ToolError, type Tools, withTools } from './tpm2-tools.ts';

export interface TpmOptions {
  /** Defaults to TPM2TOOLS_TCTI, then to the kernel's resource manager. */
  readonly tcti?: string | undefined;
  readonly ekCertificateFile?: string | undefined;
  readonly endorsementPasswordFile?: string | undefined;
  readonly env?: NodeJS.ProcessEnv | undefined;
}

/** The broker's response to `keys`. */
interface Activation {
  readonly credentialBlob: Uint8Array;
  readonly encryptedSecret: Uint8Array;
  readonly pcrs: readonly number[];
}

/** Holds nothing in the TPM, so it needs no closing and stays valid across a TPM reset. */
export interface Tpm {
  readonly ek: EndorsementKey;
  /** The EKs to try if the broker refuses this one. */
  readonly others: readonly EndorsementKey[];
  withEk(ek: EndorsementKey): Promise<Tpm>;
  /** The EK or its certificates, and the AK, for `GetChallengeRequest.tpm_keys`. */
  readonly keys: Buffer;
  /** Activates the credential and quotes the PCRs. `signal` defaults to that of `openTpm`. */
  evidence(activation: Activation, binding: Buffer, signal?: AbortSignal): Promise<Buffer>;
}

/** A primary key: the TPM derives the same AK each time, so nothing is stored. */
const CREATE_AK =
  'createprimary -C e -g sha256 -G ecc256:ecdsa-sha256:null -c ak.ctx ' +
  '-a fixedtpm|fixedparent|sensitivedataorigin|userwithauth|noda|restricted|sign';
/** The magic number and version of a tpm2-tools credential file. */
const CREDENTIAL_HEADER = Buffer.from('badcc0de00000001', 'hex');
const ATTEMPTS = 3;

/**
 * Reads the TPM's keys, and selects the EK with the ID `preferred`, or else the first.
 * @throws LastmileError EVIDENCE_UNAVAILABLE, retryable if transient
 */
export async function openTpm(
  options: TpmOptions,
  openSignal?: AbortSignal,
  preferred?: string,
): Promise<Tpm> {
  const { eks, akPublic } = await attempt(options, openSignal, async (tools) => {
    const eks = await listEndorsementKeys(tools, options.ekCertificateFile);
    await tools.run(`${CREATE_AK} -P ${tools.endorsementAuth}`);
    await tools.run('readpublic -c ak.ctx -o ak.pub');
    return { eks, akPublic: (await tools.read('ak.pub')).toString('base64') };
  });
  const withEk = async (ek: EndorsementKey): Promise<Tpm> => {
    const keys =
      ek.certificates.length > 0
        ? { ekCertificates: ek.certificates.map((der) => der.toString('base64')), akPublic }
        : { ekPublic: (await attempt(options, openSignal, ek.load)).spki.toString('base64'), akPublic };
    return {
      ek,
      others: eks.filter((other) => other !== ek),
      withEk,
      keys: Buffer.from(JSON.stringify(keys)),
      evidence: (activation, binding, signal = openSignal) =>
        attempt(options, signal, async (tools) => {
          await tools.run(`${CREATE_AK} -P ${tools.endorsementAuth}`);
          const secret = await activate(tools, ek, activation);
          const quoted = await quote(tools, activation.pcrs, binding);
          return Buffer.from(JSON.stringify({ ...keys, secret, ...quoted }));
        }),
    };
  };
  return await withEk(eks.find(({ id }) => id === preferred) ?? eks[0]!);
}

async function attempt<T>(
  {
    env = process.env,
    tcti = env['TPM2TOOLS_TCTI'] || 'device:/dev/tpmrm0',
    endorsementPasswordFile,
  }: TpmOptions,
  signal: AbortSignal | undefined,
  work: (tools: Tools) => Promise<T>,
): Promise<T> {
  for (let count = 1; ; count++) {
    try {
      if (count > 1) await sleep(100 * count, undefined, { signal });
      const password =
        endorsementPasswordFile && (await readSecretFile(endorsementPasswordFile)).replace(/\r?\n$/, '');
      return await withTools(tcti, env, password, signal, work);
    } catch (cause) {
      if (cause instanceof ToolError && count < ATTEMPTS) continue;
      const why = signal?.aborted ? 'it did not answer in time' : (cause as Error).message;
      const error = new LastmileError('EVIDENCE_UNAVAILABLE', `no evidence from the TPM at ${tcti}: ${why}`, {
        code: 'UNAUTHENTICATED',
        performed: 'no',
        cause,
      });
      throw signal?.aborted ? new Retryable(error) : error;
    }
  }
}

async function activate(tools: Tools, ek: EndorsementKey, activation: Activation): Promise<string> {
  const { credentialBlob, encryptedSecret } = activation;
  await tools.write('credential', Buffer.concat([CREDENTIAL_HEADER, credentialBlob, encryptedSecret]));
  const { context } = await ek.load(tools);
  const command = `activatecredential -c ak.ctx -C ${context} -i credential -o secret`;
  if (!ek.needsPolicy) await tools.run(command);
  else {
    try {
      await tools.run('startauthsession --policy-session -S session.ctx');
      await tools.run(`policysecret -S session.ctx -c e ${tools.endorsementAuth}`);
      await tools.run(`${command} -P session:session.ctx`);
    } finally {
      await tools.release('flushcontext session.ctx');
    }
  }
  return (await tools.read('secret')).toString('base64');
}

/** tpm2_quote fails if a PCR changes between the quote and the reading of the values. */
async function quote(tools: Tools, requested: readonly number[], binding: Buffer): Promise<object> {
  // A selection cannot be empty.
  const pcrs = requested.length === 0 ? [0] : [...new Set(requested)].sort((a, b) => a - b);
  await tools.run(
    `quote -c ak.ctx -g sha256 -l sha256:${pcrs.join(',')} -q ${binding.toString('hex')} ` +
      '-m quote -s signature -o pcrs -F values',
  );
  const values = await tools.read('pcrs');
  if (values.length !== 32 * pcrs.length)
    throw new Error('it has no SHA-256 PCR bank; enable the bank in the firmware settings');
  return {
    quote: (await tools.read('quote')).toString('base64'),
    signature: (await tools.read('signature')).toString('base64'),
    pcrs: Object.fromEntries(pcrs.map((index, at) => [index, values.toString('hex', 32 * at, 32 * at + 32)])),
  };
}
