/** The logins, leaked key and CI run that the fixtures hold. */

import { join } from 'node:path';
import { connectControl } from '../../../broker/client/control-client.ts';
import { type At, connectOptions } from '../../fakes/instance/instance-clients.ts';

export const PEOPLE_PREFIX = 'spiffe://example.org/sso';

/** The GitHub account of the job that requested each login. The release froze the claim of `stolen`. */
export const LOGIN_ACTORS = { stolen: '66', working: '77' };

/** A run in which the approver alice acted. Her job only attested. */
export const ALICES_RUN = { run_id: '5', actor_id: '10' };

/** Returns the options that replace a client profile's SVID with `pki/CERTIFICATE.crt` and `pki/KEY.key`. */
export function svidOptions({ directory }: At, certificate: string, key = certificate) {
  const file = (name: string): string => join(directory, 'pki', name);
  const svid = {
    certificateFile: file(`${certificate}.crt`),
    keyFile: file(`${key}.key`),
    trustBundleFile: file('ca.crt'),
  };
  return { svid };
}

export async function listFreezesAs(at: At, login: keyof typeof LOGIN_ACTORS) {
  await using person = await connectControl({
    ...connectOptions(at, 'operator', 'control'),
    ...svidOptions(at, login),
  });
  return (await person.admin('ListFreezes', {})).freezes;
}
