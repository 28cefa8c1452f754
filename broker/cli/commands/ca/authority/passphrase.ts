/** Reads the CA's passphrase, and encrypts the CA's key with it. */

import { createCipheriv, createPrivateKey, pbkdf2Sync, randomBytes } from 'node:crypto';
import { createInterface } from 'node:readline';
import { commandName } from '../../../../base/command-hint.ts';
import { decodeLossily, hasLostBytes } from '../../../../base/decode.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { readFileBytes } from '../../../input/files.ts';
import type { CliContext } from '../../../shared/context.ts';

const MIN_LENGTH = 12;
/** OpenSSL cannot decrypt with a passphrase of more than 1024 bytes. */
const MAX_BYTES = 1000;

/** Returns the first line of `file`, as OpenSSL does, or prompts. A new passphrase is typed twice. */
export async function readPassphrase(
  context: CliContext,
  file: string | undefined,
  isNew: boolean,
): Promise<string> {
  const [passphrase = '', repeated = passphrase] = await answersFrom(context, file, isNew);
  if (hasLostBytes(passphrase)) throw invalidPassphrase(file, isNew);
  if (passphrase !== repeated)
    throw new CliError(EXIT.usage, 'the passphrases differ: run the command again');
  if (isNew && (passphrase.length < MIN_LENGTH || Buffer.byteLength(passphrase) > MAX_BYTES))
    throw new CliError(
      EXIT.usage,
      `the CA passphrase needs at least ${MIN_LENGTH} characters, and at most ${MAX_BYTES} bytes`,
    );
  return passphrase;
}

/**
 * Like `readPassphrase`, but accepts invalid text, because a stored key may be encrypted under U+FFFD in place of each
 * invalid byte. Use it only to replace the passphrase.
 */
export async function readOldPassphrase(context: CliContext, file: string | undefined): Promise<string> {
  const [passphrase = ''] = await answersFrom(context, file, false);
  return passphrase;
}

/** Invalid bytes become U+FFFD, in a file as at the prompt. */
async function answersFrom(context: CliContext, file: string | undefined, isNew: boolean): Promise<string[]> {
  const questions = isNew ? ['New CA passphrase', 'Repeat it'] : ['CA passphrase'];
  if (file === undefined) return await prompt(context, questions);
  return decodeLossily(await readFileBytes(context, file, 4096), `\`${file}\``).split('\n', 1);
}

function invalidPassphrase(file: string | undefined, isNew: boolean): CliError {
  const subject = file === undefined ? 'the typed passphrase' : `the passphrase in \`${file}\``;
  const convert = file === undefined ? 'set the terminal to UTF-8' : 'save the file as UTF-8';
  const replace = `if the CA was created with it, give it unchanged to ${commandName('ca passphrase')}, which replaces it`;
  return new CliError(
    EXIT.usage,
    `${subject} is not valid UTF-8 text, so it is damaged or in another encoding, such as Windows-1252`,
    { advice: isNew ? convert : `${replace}; otherwise ${convert}` },
  );
}

async function prompt({ stdin, stderr }: CliContext, questions: readonly string[]): Promise<string[]> {
  if (stdin.isTTY !== true)
    throw new CliError(EXIT.usage, 'the CA passphrase is required, but standard input is not a terminal', {
      advice: 'give --ca-passphrase-file, or set LASTMILE_CA_PASSPHRASE_FILE',
    });
  // Without an output stream, readline echoes nothing.
  using terminal = createInterface({ input: stdin, terminal: true, historySize: 0 });
  const lines = terminal[Symbol.asyncIterator]();
  const answers: string[] = [];
  for (const question of questions) {
    stderr.write(`${question}: `);
    const { done, value } = await lines.next();
    stderr.write('\n');
    if (done) throw new CliError(EXIT.failed, 'no passphrase was entered');
    answers.push(value);
  }
  return answers;
}

/** Encrypts a P-256 key as PKCS#8 (RFC 8018). Node's own export is fixed at 2,048 PBKDF2 iterations, which is too few. */
export function encryptKey(keyPem: string, passphrase: string): string {
  const salt = randomBytes(16);
  const iv = randomBytes(16);
  const cipher = createCipheriv('aes-256-cbc', pbkdf2Sync(passphrase, salt, 600_000, 32, 'sha256'), iv);
  const plain = createPrivateKey(keyPem).export({ type: 'pkcs8', format: 'der' });
  const der = [
    '3081f5306006092a864886f70d01050d3053', // PBES2
    `303206092a864886f70d01050c30250410${salt.toString('hex')}`, // PBKDF2
    '02030927c0300c06082a864886f70d02090500', // 600,000 iterations of HMAC-SHA-256
    `301d060960864801650304012a0410${iv.toString('hex')}`, // AES-256-CBC
    `048190${cipher.update(plain).toString('hex')}${cipher.final('hex')}`,
  ];
  const body = Buffer.from(der.join(''), 'hex')
    .toString('base64')
    .replace(/.{1,64}/g, '$&\n');
  return `-----BEGIN ENCRYPTED PRIVATE KEY-----\n${body}-----END ENCRYPTED PRIVATE KEY-----\n`;
}
