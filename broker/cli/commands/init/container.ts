/** Generates the script that runs the broker in a container with minimal mounts and capabilities. */

import { dirname, join } from 'node:path';
import { shellPath, shellWord } from '../../../base/command-hint.ts';
import { InitError } from '../../../server/instance/init-error.ts';
import { type Platform, placePin, requireSafePaths } from './platform.ts';
import { handOverSteps } from './shared-user.ts';
import { moduleDirectories, type ProductionSettings } from './templates.ts';

/** Matches a line of the start script that publishes a port. */
export const PUBLISHED_PORT = /--publish /;

interface ContainerOptions {
  readonly image: string;
  readonly pinFile: string;
  /** Port mappings in the format of `--publish`. */
  readonly published: readonly string[];
}

export function containerPlatform(
  directory: string,
  texts: ProductionSettings,
  run: ContainerOptions,
): Platform {
  const { data, certificate, key, trustBundle } = texts;
  // Mount directories. A bind-mounted file keeps its old content when an agent renames a new file over it.
  const elsewhere = [certificate, key, trustBundle, run.pinFile]
    .filter((file) => !file.startsWith(`${directory}/`))
    .map(dirname);
  const mounted = [...new Set([directory, ...elsewhere])];
  requireSafePaths([...mounted, data, run.pinFile]);
  const shared = mounted.find((path) => dirname(path) === '/');
  if (shared !== undefined)
    throw new InitError(
      'PLACE_UNUSABLE',
      `mounting ${shared} would expose all of it and hide the container's own copy: move the broker's files to a subdirectory`,
    );
  const options = [
    // The broker forces its own exit 30 s after its longest hang_limit, which is at most 10 min.
    '--detach --name lastmile --restart unless-stopped --stop-timeout 660',
    '--read-only --tmpfs /tmp --ulimit core=0 --security-opt no-new-privileges',
    `--cap-drop ALL ${privilegesOf(texts)}`,
    ...mounted.map((path) => `--volume ${path}:${path}:ro`),
    `--volume ${data}:${data}`,
    // Unlike --volume, --mount fails if the key directory is missing, instead of creating an empty one.
    ...moduleDirectories(texts).map(({ path, holdsKeys }) =>
      holdsKeys ? `--mount type=bind,source=${path},target=${path}` : `--tmpfs ${path}:mode=1777`,
    ),
    ...run.published.map((ports) => `--publish '${ports}'`),
    `--env LASTMILE_INSTANCE=${directory}`,
    `"$@" ${run.image} serve`,
  ];
  const script = `#!/bin/sh
# Starts the Lastmile container. Arguments are passed to the container engine, such as --device or --volume for the HSM.
# Set ENGINE=podman to use Podman. Files have the same paths in the container as on the host.
exec "\${ENGINE:-docker}" run \\
  ${options.join(' \\\n  ')}
`;
  return {
    files: { 'run-container.sh': script },
    placePin: placePin(directory, texts.token.pin),
    start: [
      `Start the container, from an image that has ${texts.token.module}:`,
      ...new Set([`install -d -m 0711 ${shellPath(data)}`, ...handOverSteps(directory, texts)]),
      `sh ${shellPath(join(directory, 'run-container.sh'))}`,
    ],
    guide: 'docs/guides/install-container.md',
  };
}

function privilegesOf({ user, token: { groups = [] } }: ProductionSettings): string {
  if (user === undefined) {
    return '--cap-add CHOWN --cap-add DAC_OVERRIDE --cap-add KILL --cap-add SETGID --cap-add SETUID';
  }
  return [`--user ${user.uid}:${user.gid}`, ...groups.map((name) => `--group-add ${shellWord(name)}`)].join(
    ' ',
  );
}
