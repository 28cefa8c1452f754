/** Reads the public key with which `client add` enrols an approver. No error quotes the file, which may be a secret. */

import { createPublicKey } from 'node:crypto';
import { z } from 'zod';
import { ApproverKeyError, readApproverKey } from '../../../../policy/load/approver-key.ts';
import type { ApproverKey } from '../../../../policy/quorum.ts';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readPemArgument } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { parsed } from '../ca/authority/own-ca.ts';
import type { ClientFlags } from '../workload/flags.ts';

const MAX_BYTES = 16 * 1024;
const PRIVATE_KEY = /PRIVATE KEY-{4}|PRIVATE KEY -{4}|^PuTTY-User-Key-File/m;

const passkey = z.strictObject({
  method: z.literal('webauthn'),
  credentialId: z.string(),
  publicKey: z.string(),
});
const enrolment = z.object({
  approvers: z.tuple([z.object({ spiffeId: z.string().nullish(), keys: z.tuple([passkey]) })]),
});
/** What the page prints for an approver's further device. */
const furtherKey = z.tuple([passkey]);

export interface GivenKey {
  readonly key: ApproverKey;
  /** The entry's `spiffeId`, if somebody has filled it in. */
  readonly statedId?: string | undefined;
  /** True if its holder said that they are already an approver. */
  readonly isFurther?: boolean;
}

/** Returns undefined if no option names a key. @throws CliError */
export async function readGivenKey(context: CliContext, flags: ClientFlags): Promise<GivenKey | undefined> {
  const file = flags.sshKey ?? flags.jwsKey ?? flags.passkey;
  if (file === undefined) return undefined;
  const text = (await readPemArgument(context, file, MAX_BYTES)).trim();
  if (PRIVATE_KEY.test(text)) {
    throw new CliError(EXIT.usage, `${file} is a private key, so nothing was changed`, {
      advice:
        'give the public key, such as the file that ends in .pub; only the approver may have the private one',
    });
  }
  const given = keyIn(file, text, flags);
  try {
    return { ...given, key: readApproverKey(given.key).key };
  } catch (cause) {
    if (!(cause instanceof ApproverKeyError)) throw cause;
    throw new CliError(EXIT.usage, `the key in ${file} ${cause.message}`, { cause });
  }
}

function keyIn(file: string, text: string, { sshKey, jwsKey }: ClientFlags): GivenKey {
  if (sshKey !== undefined) return { key: { method: 'sshsig', publicKey: text } };
  if (jwsKey !== undefined) return { key: { method: 'jws', publicKey: jwkIn(file, text) } };
  const entry = parseYamlSource(text);
  const further = furtherKey.safeParse(entry.ok && entry.source.value);
  if (further.success) return { key: further.data[0], isFurther: true };
  const [{ spiffeId, keys }] = parsed(
    `${file} is not the entry that the page /enrol printed`,
    () => enrolment.parse(entry.ok && entry.source.value).approvers,
  );
  return { key: keys[0], statedId: spiffeId?.startsWith('spiffe:') ? spiffeId : undefined };
}

function jwkIn(file: string, text: string): string {
  if (text.startsWith('{')) return text;
  const problem = `${file} is neither a JWK nor a public key in PEM`;
  return parsed(problem, () => JSON.stringify(createPublicKey(text).export({ format: 'jwk' })));
}
