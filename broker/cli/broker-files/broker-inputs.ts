/** Names a file that lastmile.yaml must refer to, such as a JWK Set, so that the broker can open it. */

import { join, resolve } from 'node:path';
import { withinInstance } from '../../server/instance/paths.ts';
import { readPemArgument } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { type Deployment, isContainer } from './deployment.ts';

export interface BrokerInput {
  /** The value for lastmile.yaml. */
  readonly setting: string;
  /** The path that `setting` resolves to on this machine. */
  readonly file: string;
  /** Set if the file must be copied beside lastmile.yaml. */
  readonly text?: string | undefined;
}

/** @param name the file's name beside lastmile.yaml, if the broker cannot open `given` */
export async function brokerInput(
  context: CliContext,
  deployment: Deployment,
  given: string,
  name: string,
): Promise<BrokerInput> {
  const { directory } = deployment.config;
  const file = resolve(context.cwd, given);
  const isOutside = withinInstance(directory, file) === file;
  const isUnmounted = isOutside && isContainer(deployment);
  if (!(deployment.overlay || deployment.remote || isUnmounted)) return { setting: file, file };
  return { setting: name, file: join(directory, name), text: await readPemArgument(context, file, 1 << 20) };
}
