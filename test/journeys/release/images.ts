/** Follows "Release a container image" with a registry and a Docker engine, in a network namespace that reaches no broker. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { condaBin } from '../../counterparts/conda.ts';
import { BUILD_IMAGE, ORAS, startRegistry } from '../../fakes/releases/image-registry.ts';
import { Engine } from '../../with-tools/container/engine.ts';
import type { Site } from '../harness/site.ts';

const PAGE = 'docs/guides/release-an-image.md';
const quoted = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`;

export type Images = Awaited<ReturnType<typeof setUpImages>>;

export async function setUpImages(opened: AsyncDisposableStack, home: Site) {
  home.env['PATH'] += `:${await condaBin(ORAS)}`;
  home.write('ci/build-image.sh', readFileSync(BUILD_IMAGE), 0o755);
  const engine = opened.use(await Engine.start());
  const shell = join(engine.directory, 'shell/bash');
  const enter = [shell, '-c', 'exec "$@"', 'enter'];
  const { repository } = opened.use(await startRegistry(home.directory, enter));
  const fill = { 'registry.example.org/acme/app': repository };
  const env = { ...home.env, ...engine.env, PATH: `${home.env['PATH']}:${engine.env['PATH']}` };
  const atGate = () => home.guide(PAGE, { cwd: home.path('gate'), env, fill, wrapper: () => enter });
  const nearRegistry = (script: string) => `${shell} -ec ${quoted(script)}`;
  return {
    repository,
    atGate,
    inCheckout: () => home.guide(PAGE, { fill }),
    /** Moves a job's step into the namespace if it names the registry. */
    route: (script: string) => (script.includes(repository) ? nearRegistry(script) : script),
    /** Runs commands with write access to the registry. */
    run: (script: string) => home.run(nearRegistry(script)),
    /** Runs the deploy step in a POSIX shell without `errexit` or `pipefail`. */
    deploy: (tag: string, edits = {}) =>
      atGate().run(`dash -c ${quoted(atGate().take('Deploy', { 'v1.4.0': tag, ...edits }))}`),
  };
}
