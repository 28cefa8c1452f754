/** Connects to the broker with a temporary administrator's certificate, where the host has no working profile. */

import { existsSync } from 'node:fs';
import { mkdtempDisposable, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { ControlClient } from '../../../../client/control-client.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { UnfinishedFiles } from '../../../../common/fs/unfinished-files.ts';
import { readPemSourceSync, resolvePemSource } from '../../../../common/text/secret-path.ts';
import type { LastmileConfig } from '../../../../server/config/config.ts';
import {
  type Deployment,
  deploymentFromDirectory,
  queryDeployment,
} from '../../../broker-files/deployment.ts';
import { type ConnectionFlags, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { readCertificate, spiffeIdIn } from './identity-files.ts';
import { type CaFlags, caFiles, type OwnCa, openCa } from './own-ca.ts';

type Use<T> = (client: ControlClient) => Promise<T>;

const QUARTER_HOUR_IN_DAYS = 1 / 96;

/** Asks the broker if it can. These commands must also work with a stopped broker or an unusable profile. */
export async function findDeployment(context: CliContext, flags: ConnectionFlags): Promise<Deployment> {
  const hasConfig = existsSync(resolve(context.cwd, flags.instance, 'lastmile.yaml'));
  try {
    if (hasIdentity(context, flags)) {
      return await withControlClient(context, flags, (client) =>
        queryDeployment(context, flags.instance, client),
      );
    }
  } catch (error) {
    const isUnreachable = error instanceof LastmileError || error instanceof CliError;
    if (!hasConfig || !isUnreachable) throw error;
  }
  const deployment = await deploymentFromDirectory(context, flags.instance);
  if (deployment.overlay === undefined && !existsSync(deployment.config.state)) {
    context.warn?.(
      `${deployment.config.state} does not exist: if the broker runs on another host, it will not see the files that change here`,
    );
  }
  return deployment;
}

export function selectsIdentity(context: CliContext, flags: ConnectionFlags): boolean {
  return (flags.as ?? context.env.LASTMILE_AS ?? flags.certificate) !== undefined;
}

export function hasIdentity(context: CliContext, flags: ConnectionFlags): boolean {
  if (selectsIdentity(context, flags)) return true;
  return existsSync(resolve(context.cwd, flags.instance, 'client/operator.json'));
}

/** Like `withControlClient`, but uses the CA if the host has no operator's profile. */
export async function withAdministrator<T>(
  context: CliContext,
  flags: ConnectionFlags & CaFlags,
  use: Use<T>,
): Promise<T> {
  if (hasIdentity(context, flags)) return withControlClient(context, flags, use);
  if (!existsSync(caFiles(context, flags).keyFile)) return withControlClient(context, flags, use);
  const { config } = await deploymentFromDirectory(context, flags.instance);
  return withCaClient(context, flags, { config, ca: await openCa(context, flags) }, use);
}

/** Acts as the first of `administrators` that is not frozen. `roots` (PEM) replaces the trust bundle. */
export async function withCaClient<T>(
  context: CliContext,
  flags: ConnectionFlags,
  { config, ca, roots }: { config: LastmileConfig; ca: OwnCa; roots?: string | undefined },
  use: Use<T>,
): Promise<T> {
  const bundle = flags.trustBundle ?? config.trustBundle;
  if (config.broker.certificate === undefined || bundle === undefined)
    throw new CliError(EXIT.usage, 'this broker does not use the bootstrap CA: select a profile with --as');
  using unfinished = new UnfinishedFiles();
  await using directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-ca-'));
  unfinished.add(directory.path);
  const connection = {
    instance: flags.instance,
    timeout: flags.timeout,
    control: flags.control ?? controlAddress(config),
    brokerId: flags.brokerId ?? spiffeIdIn(readCertificate(config.broker.certificate)),
    certificate: join(directory.path, 'svid.pem'),
    privateKey: join(directory.path, 'key.pem'),
    trustBundle: join(directory.path, 'bundle.pem'),
  };
  await writeFile(connection.trustBundle, roots ?? readPemSourceSync(resolvePemSource(context.cwd, bundle)));
  for (const spiffeId of config.administrators) {
    const { certificate, key = '' } = await ca.issue({ spiffeId, days: QUARTER_HOUR_IN_DAYS });
    await writeFile(connection.certificate, certificate);
    await writeFile(connection.privateKey, key, { mode: 0o600 });
    if (!(await withControlClient(context, connection, isActive))) continue;
    context.warn?.(`connected as ${spiffeId}, with a temporary certificate from the CA`);
    return await withControlClient(context, connection, use);
  }
  throw new CliError(EXIT.failed, `${config.file} lists no administrator who is not frozen`, {
    advice: 'add an ID to `administrators`, or unfreeze one',
  });
}

async function isActive(client: ControlClient): Promise<boolean> {
  try {
    await client.admin('GetPolicy', {});
    return true;
  } catch (error) {
    if (error instanceof LastmileError && error.reason.endsWith('FROZEN')) return false;
    throw error;
  }
}

export function controlAddress({ listen }: LastmileConfig): string {
  const { host, port } = listen.control;
  if (host === '0.0.0.0') return `127.0.0.1:${port}`;
  if (host === '::') return `[::1]:${port}`;
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}
