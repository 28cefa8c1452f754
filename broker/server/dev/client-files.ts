/** Creates and updates a development instance's client profiles from its configuration. */

import { X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { formatAddress } from '../../common/config/values.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { readPemFile } from '../../common/text/read-file.ts';
import { parseCertificate } from '../../identity/x509/certificate.ts';
import { type LastmileConfig, loadConfig } from '../config/config.ts';
import type { ConnectionSettings } from '../instance/client-profile.ts';
import { InitError } from '../instance/init-error.ts';
import { withinInstance } from '../instance/paths.ts';
import { addClient } from './add-client.ts';
import { managedProfileAddresses, updateManagedProfiles } from './client-profiles.ts';
import { requireDevelopmentInstance } from './instance.ts';

export async function syncClientProfiles(
  config: LastmileConfig,
  listening: { readonly workloads: string; readonly control: string },
  log: Log,
): Promise<void> {
  const names = await updateManagedProfiles(config.directory, await connectionSettingsOf(config, listening));
  if (names.length > 0)
    log('info', 'client profiles updated to match the configuration', { names: names.join(' ') });
}

/** Reuses the connection settings of the existing client profiles. */
export async function addClientTo({
  directory,
  name,
  spiffeId,
  earliest,
}: {
  readonly directory: string;
  readonly name: string;
  readonly spiffeId: string;
  /** The certificate is not backdated beyond this whole second. */
  readonly earliest?: number | undefined;
}): Promise<{ readonly certificate: string; readonly key: string; readonly profile: string }> {
  // Check this first, so that a production instance gets this error instead of a configuration error.
  await requireDevelopmentInstance(directory).catch((cause: unknown) => {
    if (!(cause instanceof InitError)) throw cause;
    throw new InitError(
      cause.reason,
      `${cause.message}: get identities from your SPIFFE issuer, and name their files in a client profile (docs/guides/client-profiles.md)`,
      cause,
    );
  });
  const config = loadConfig(join(directory, 'lastmile.yaml'));
  const { workloads, control } = config.listen;
  // If lastmile.yaml says port 0, only the client profiles record the actual port.
  const addresses = (await managedProfileAddresses(directory)) ?? {
    workloads: formatAddress(workloads),
    control: formatAddress(control),
  };
  await addClient(directory, { name, spiffeId, earliest }, await connectionSettingsOf(config, addresses));
  const file = (path: string): string => join(directory, path);
  return {
    certificate: file(`pki/${name}.crt`),
    key: file(`pki/${name}.key`),
    profile: file(`client/${name}.json`),
  };
}

async function connectionSettingsOf(
  config: LastmileConfig,
  { workloads, control }: Readonly<Record<'workloads' | 'control', string>>,
): Promise<ConnectionSettings> {
  const { trustBundle, broker } = config;
  // Clients read only PEM. If the broker has no PEM bundle, they keep trusting the CA that issued their SVIDs.
  const isPem = trustBundle !== undefined && !(await readPemFile(trustBundle)).trimStart().startsWith('{');
  return {
    target: workloads,
    control,
    brokerId: await brokerIdOf(config),
    ...(broker.dnsName === undefined ? {} : { brokerDnsName: broker.dnsName }),
    trustBundle: isPem ? withinInstance(config.directory, trustBundle) : 'pki/ca.crt',
  };
}

async function brokerIdOf({ broker, workloadApi, trustDomain }: LastmileConfig): Promise<string> {
  if (broker.certificate === undefined)
    return workloadApi?.spiffeId ?? `spiffe://${trustDomain}/lastmile/broker`;
  const { raw } = new X509Certificate(await readPemFile(broker.certificate));
  return (
    parseCertificate(raw).alternativeNames.flatMap((name) => name.uniformResourceIdentifier ?? [])[0] ?? ''
  );
}
