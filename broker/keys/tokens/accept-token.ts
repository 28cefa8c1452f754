/** Lets another token take the place of the known one, by the word of an operator. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { deviceText } from '../../../hsm-adapters/firmware.ts';
import { Failure } from '../../common/errors/failure.ts';

/**
 * An operator says that the token that stands where the known one did may take its place. Durable when it resolves; then
 * it is logged into.
 *
 * @param serial of the one that the operator has seen: what stands there may have changed since
 * @param device all that the operator has seen of it, as `deviceText` writes it; needed where the serial is the known one
 * @throws Failure REQUEST_INVALID; CONFLICT when `device` is not what is there
 */
export async function acceptToken(
  tokens: readonly TokenAdapter[],
  name: string,
  serial: string,
  device?: string,
): Promise<void> {
  const invalid = (text: string): Failure => new Failure('REQUEST_INVALID', text);
  const token = tokens.find((candidate) => candidate.name === name);
  if (token === undefined) throw invalid('there is no token of that name');
  if (token.stranger === undefined)
    throw invalid(`no other token stands where token ${name} did: there is nothing to accept`);
  if (token.stranger !== serial)
    throw invalid(`the token that waits to be accepted as ${name} has serial ${token.stranger}`);
  const isNamed = device === undefined ? serial !== token.knownSerial : device === deviceText(token.info!);
  if (!isNamed)
    throw new Failure('CONFLICT', `that is not what token ${name} says of itself: ${token.advice}`);
  const owner = tokens.find((other) => other !== token && other.knownSerial === serial);
  if (owner !== undefined)
    throw invalid(
      `that serial is the one of token ${owner.name}: put their labels right, or say in lastmile.yaml by \`serial\` which is which`,
    );
  await token.accept(serial);
}
