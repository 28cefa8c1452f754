/** Reads and replaces PEM at a place, which is a file, or a field of a client profile: `client/NAME.json#FIELD`. */

import { decodeText } from '../../../base/decode.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { readBytesSync, readTextSync } from '../../../common/text/read-file.ts';
import { parseSecretJson, readPemSourceSync } from '../../../common/text/secret-path.ts';

export type PemField = 'certificate' | 'key' | 'trustBundle';

const IN_PROFILE = /^(.*\.json)#(certificate|key|trustBundle)$/s;

export const placeInProfile = (file: string, field: PemField): string => `${file}#${field}`;

export const isInProfile = (place: string): boolean => IN_PROFILE.test(place);

export function readStoredPem(place: string): string {
  const [, file, field = ''] = IN_PROFILE.exec(place) ?? [];
  return readPemSourceSync(file === undefined ? place : parseSecretJson(readTextSync(file))[field]);
}

/** Replaces the file atomically. A profile keeps its other fields. */
export async function replaceStoredPem(place: string, pem: string): Promise<void> {
  const [, file, field = ''] = IN_PROFILE.exec(place) ?? [];
  if (file === undefined) {
    await replaceFile(place, pem);
    return;
  }
  const expected = readBytesSync(file);
  const profile = { ...parseSecretJson(decodeText(expected, file)), [field]: pem };
  if (await replaceFile(file, `${JSON.stringify(profile, null, 2)}\n`, { expected })) return;
  throw new CliError(EXIT.failed, `${file} changed while it was being rewritten: repeat this command`);
}
