/** Finds the broker's ID and addresses for a new client profile. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { formatAddress, isLoopback } from '../../../common/config/values.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import { parseSecretJson } from '../../../common/text/secret-path.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import { type Deployment, isContainer } from '../../broker-files/deployment.ts';
import type { CliContext } from '../../shared/context.ts';
import type { Profile } from '../../shared/profile.ts';
import { readCertificate, spiffeIdIn } from '../ca/authority/identity-files.ts';
import { parsed } from '../ca/authority/own-ca.ts';
import { dialAddress } from '../init/production-files.ts';
import type { ClientFlags } from './flags.ts';

export type Addresses = Pick<Profile, 'target' | 'control' | 'controls'>;
type Settings = Omit<Profile, 'file'> & { readonly brokerDnsName?: string | undefined };

/** Returns what `init` writes to the administrator's profile, which a restored host or a new cluster member lacks. */
export function configuredSettings({ listen, broker, trustBundle }: LastmileConfig): Settings {
  return {
    target: dialAddress(formatAddress(listen.workloads)),
    control: dialAddress(formatAddress(listen.control)),
    brokerId:
      broker.certificate && existsSync(broker.certificate)
        ? spiffeIdIn(readCertificate(broker.certificate))
        : undefined,
    brokerDnsName: broker.dnsName,
    trustBundle,
  };
}

/** Returns the administrator's profile as written, without its SPIFFE agent and ID, or else the configured settings. */
export function operatorSettings({ config }: Deployment): Settings {
  const { directory } = config;
  const profile = join(directory, 'client/operator.json');
  if (!existsSync(profile)) return configuredSettings(config);
  const written: Settings = parsed(`cannot read ${profile}`, () => parseSecretJson(readTextSync(profile)));
  return { ...written, workloadApi: undefined, spiffeId: undefined };
}

/** `--target` names the control listener for a role's member or an approver, and otherwise the workload listener. */
export function clientAddresses(
  context: CliContext,
  deployment: Deployment,
  local: Addresses,
  flags: ClientFlags,
): Addresses {
  const { config } = deployment;
  if (flags.target === undefined) {
    const { target, control, controls } = local;
    return { target, control, controls };
  }
  const { workloads, control } = config.listen;
  // If lastmile.yaml says port 0, or a container publishes another port, only the client profiles record the actual one.
  const workloadsPort = (!isContainer(deployment) && workloads.port) || portOf(local.target);
  const controlPort = (!isContainer(deployment) && control.port) || portOf(local.control);
  if (!(workloadsPort && controlPort)) {
    throw new CliError(
      EXIT.usage,
      'cannot find the ports of both listeners: select a profile with `target` and `control` with --as',
    );
  }
  const given = flags.target.split(',');
  const atPort = (port: number): string[] => given.map((address) => address.replace(/\d+$/, String(port)));
  // The address that `workload add` takes works for a person too.
  const isPerson = (flags.role ?? flags.group) !== undefined;
  const isControl = isPerson && !flags.target.endsWith(`:${workloadsPort}`);
  const targets = isControl ? atPort(workloadsPort) : given;
  const controls = isControl ? given : atPort(controlPort);
  const isControlLocal = deployment.configBytes !== undefined && isLoopback(control.host);
  if (isPerson && isControlLocal && !isLocal(flags.target)) {
    context.warn?.(
      `the control listener is on ${formatAddress(control)}: forward ${controls[0]} to it, or change \`listen.control\` in ${config.file}`,
    );
  }
  return { target: targets.join(','), control: controls[0], ...(controls.length > 1 && { controls }) };
}

const portOf = (address = ''): number => Number(address.split(':').at(-1));

export const isLocal = (address: string): boolean => /^(127\.|localhost:|\[::1\])/.test(address);
