/** Signs an approval request with ssh-keygen or a JWS key, or reads a signature that was created elsewhere. */

import { spawn } from 'node:child_process';
import { createPrivateKey, type KeyObject, sign } from 'node:crypto';
import { resolve } from 'node:path';
import { JWS_TYPE, SSHSIG_NAMESPACE } from '../../../approvals/request/approval-request.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { parseSecretJson } from '../../../common/text/secret-path.ts';
import { readPemArgument } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printableLines } from '../../shared/output.ts';

type ApproverSignature = { readonly sshsig: string } | { readonly jws: string };

export const SIGNATURE_OPTIONS = {
  '--ssh-key <file>': 'sign with ssh-keygen, using a private key or the public key of a key in an SSH agent',
  '--jws-key <file>': 'sign with this private key (JWK, or PKCS#8 in PEM)',
  '--signature <file>': 'submit an SSH signature or compact JWS that was created elsewhere',
} as const;

const MAX_KEY_BYTES = 16 * 1024;
const MAX_SIGNATURE_BYTES = 48 * 1024;

/** Signs `document`, or reads the `--signature` file. @throws CliError */
export async function approverSignature(
  context: CliContext,
  flags: FlagsOf<typeof SIGNATURE_OPTIONS>,
  document: string,
): Promise<ApproverSignature> {
  const { sshKey, jwsKey, signature } = flags;
  const ways = [sshKey, jwsKey, signature].filter((way) => way !== undefined);
  if (ways.length !== 1) throw new CliError(EXIT.usage, 'give one of --ssh-key, --jws-key and --signature');
  if (sshKey !== undefined) return { sshsig: await sshSign(context, sshKey, document) };
  if (jwsKey !== undefined) return { jws: jwsSign(await privateKey(context, jwsKey), document) };
  const made = (await readPemArgument(context, signature!, MAX_SIGNATURE_BYTES)).trim();
  if (made.startsWith('-----BEGIN SSH SIGNATURE-----')) return { sshsig: `${made}\n` };
  if (/^[A-Za-z0-9_-]+\.[A-Za-z0-9_-]*\.[A-Za-z0-9_-]+$/.test(made)) return { jws: made };
  throw new CliError(EXIT.usage, `\`${signature}\` is neither an SSH signature nor a compact JWS`);
}

/** Signs with ssh-keygen. The key may be on disk, in an agent (named by its public key) or on a FIDO authenticator. */
function sshSign(context: CliContext, key: string, document: string): Promise<string> {
  return new Promise((resolvePromise, reject) => {
    const child = spawn(
      'ssh-keygen',
      ['-Y', 'sign', '-n', SSHSIG_NAMESPACE, '-f', resolve(context.cwd, key)],
      { cwd: context.cwd, env: { ...context.env }, stdio: ['pipe', 'pipe', 'pipe'] },
    );
    const output: Buffer[] = [];
    const errorOutput: Buffer[] = [];
    child.stdout.on('data', (chunk: Buffer) => output.push(chunk));
    child.stderr.on('data', (chunk: Buffer) => {
      errorOutput.push(chunk);
      // Forward the authenticator's touch and PIN prompts to the user.
      if (/touch|confirm|PIN/i.test(chunk.toString())) context.stderr.write(printableLines(chunk.toString()));
    });
    child.on('error', (cause) =>
      reject(
        new CliError(EXIT.usage, `ssh-keygen cannot be run: ${(cause as NodeJS.ErrnoException).code}`, {
          cause,
        }),
      ),
    );
    child.on('close', (code) => {
      if (code === 0) resolvePromise(Buffer.concat(output).toString('utf8'));
      else
        reject(
          new CliError(
            EXIT.usage,
            `ssh-keygen cannot sign with \`${key}\`: ${Buffer.concat(errorOutput).toString('utf8').trim()}`,
          ),
        );
    });
    // ssh-keygen may exit before it reads all input. The `close` handler reports that failure.
    child.stdin.on('error', () => undefined);
    child.stdin.end(document);
  });
}

async function privateKey(context: CliContext, file: string): Promise<KeyObject> {
  const text = await readPemArgument(context, file, MAX_KEY_BYTES);
  try {
    return text.trimStart().startsWith('{')
      ? createPrivateKey({ key: parseSecretJson(text), format: 'jwk' })
      : createPrivateKey(text);
  } catch (cause) {
    throw new CliError(
      EXIT.usage,
      `\`${file}\` is not a private key: expected a JWK, or unencrypted PKCS#8 in PEM`,
      { cause },
    );
  }
}

/** The payload is detached and unencoded (RFC 7797), so the signature covers the document's own bytes. */
export function jwsSign(key: KeyObject, document: string): string {
  const algorithm = algorithmOf(key);
  const header = Buffer.from(
    JSON.stringify({ alg: algorithm.name, typ: JWS_TYPE, b64: false, crit: ['b64'] }),
  ).toString('base64url');
  const signature = sign(algorithm.hash, Buffer.from(`${header}.${document}`), {
    key,
    dsaEncoding: 'ieee-p1363',
  });
  return `${header}..${signature.toString('base64url')}`;
}

function algorithmOf(key: KeyObject): { readonly name: string; readonly hash: string | null } {
  if (key.asymmetricKeyType === 'ed25519') return { name: 'EdDSA', hash: null };
  if (key.asymmetricKeyType === 'rsa') return { name: 'RS256', hash: 'sha256' };
  switch (key.asymmetricKeyDetails?.namedCurve) {
    case 'prime256v1':
      return { name: 'ES256', hash: 'sha256' };
    case 'secp384r1':
      return { name: 'ES384', hash: 'sha384' };
    case 'secp521r1':
      return { name: 'ES512', hash: 'sha512' };
    default:
      throw new CliError(EXIT.usage, 'approvals support only Ed25519, P-256, P-384, P-521 and RSA keys');
  }
}
