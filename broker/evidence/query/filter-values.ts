/** Converts a filter's value to the spelling that audit entries use. */

import { peerAddress } from '../../../policy/names/peer-address.ts';
import type { Dimension } from '../../audit/query/dimensions.ts';
import { checkDimensionValue } from '../../audit/query/values.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { digestBytes } from './digests.ts';

const asHex = (text: string) => digestBytes(text)?.toString('hex');
const asLogged = (text: string) => digestBytes(text)?.toString('base64url');

const SPELLINGS: Readonly<Partial<Record<string, (text: string) => string | undefined>>> = {
  credential: asHex,
  credentialKey: asHex,
  evidence: asHex,
  ca: asHex,
  peer: peerAddress,
  artifact: asHex,
  input: asLogged,
  output: asLogged,
} satisfies Partial<Record<Dimension, unknown>>;

/** Returns a digest or an address as entries record it, and any other text unchanged. */
export function asRecorded(dimension: string, text: string): string {
  return SPELLINGS[dimension]?.(text) ?? text;
}

/** @throws CliError for a value that no entry can have */
export function normaliseFilterValue(dimension: Dimension, text: string): string {
  const value = asRecorded(dimension, text);
  const rejectionReason = checkDimensionValue(dimension, value);
  if (rejectionReason !== undefined) throw new CliError(EXIT.usage, `\`${text}\`: ${rejectionReason}`);
  return value;
}
