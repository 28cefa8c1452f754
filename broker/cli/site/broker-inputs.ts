/** Names a file that lastmile.yaml must refer to, such as a JWK Set, so that the broker can open it. */

import { join, resolve } from 'node:path';
import { withinInstance } from '../../server/dev/client-files.ts';
import { readTextFile } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { isContainer, type Site } from './site.ts';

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
  site: Site,
  given: string,
  name: string,
): Promise<BrokerInput> {
  const { directory } = site.config;
  const file = resolve(context.cwd, given);
  const isOutside = withinInstance(directory, file) === file;
  const isUnmounted = isOutside && isContainer(site);
  if (!(site.overlay || site.remote || isUnmounted)) return { setting: file, file };
  return { setting: name, file: join(directory, name), text: await readTextFile(context, file, 1 << 20) };
}
