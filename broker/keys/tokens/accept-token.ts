/** Lets an operator accept a replacement device for a configured token. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { deviceText, vendorFirmware } from '../../../hsm-adapters/firmware.ts';
import { Failure } from '../../common/errors/failure.ts';

/**
 * Durable when it resolves; the login follows. `serial` and `device` (in `deviceText` form, required if the serial is
 * unchanged) are what the operator saw. @throws Failure REQUEST_INVALID; CONFLICT if `device` does not match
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
  if (token.unrecognisedSerial === undefined)
    throw invalid(`token ${name} has not been replaced by another device: there is nothing to accept`);
  if (token.unrecognisedSerial !== serial)
    throw invalid(`the token that waits to be accepted as ${name} has serial ${token.unrecognisedSerial}`);
  const named = device?.replace(/[^/]+(?=\/\w+$)/, (firmware) => vendorFirmware({ ...token.info, firmware }));
  const isNamed = named === undefined ? serial !== token.knownSerial : named === deviceText(token.info!);
  if (!isNamed) {
    throw new Failure('CONFLICT', `that does not match what token ${name} reports: ${token.advice}`, {
      because: 'token-state',
    });
  }
  const owner = tokens.find((other) => other !== token && other.knownSerial === serial);
  if (owner !== undefined)
    throw invalid(
      `that serial belongs to token ${owner.name}: correct their labels, or set \`serial\` for each in lastmile.yaml`,
    );
  await token.accept(serial);
}
