/** Builds the client libraries' files for a release. They are the same for every platform. */

import { cpSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { jarSbom } from './jar-sbom.ts';
import { run } from './run.ts';

interface ClientBuild {
  /** The root of the sources, with `node_modules`. No build changes it. */
  readonly source: string;
  readonly version: string;
  /** The time of the archives' members. */
  readonly seconds: number;
  readonly destination: string;
}

/** What each library's build reads. */
export const CLIENT_SOURCES = {
  go: ['deploy/clients/go', 'LICENSE'],
  java: [
    'deploy/clients/java/pom.xml',
    'deploy/clients/java/src',
    'deploy/clients/data-key-cache.json',
    'deploy/clients/secret-paths.json',
    'broker/proto/lastmile',
  ],
  python: ['deploy/clients/python'],
} as const;

/** Each function returns the names of the files that it wrote. @throws ReleaseError */
export const CLIENT_BUILDERS: Readonly<
  Record<'npm' | keyof typeof CLIENT_SOURCES, (build: ClientBuild) => Promise<string[]>>
> = { npm: buildNpmPackage, go: buildGoModule, java: buildJar, python: buildWheel };

async function buildNpmPackage({ source, version, destination }: ClientBuild): Promise<string[]> {
  await runWithFixedUmask([process.execPath, 'deploy/pack-client.ts', destination], { cwd: source });
  return [`lastmile-client-${version}.tgz`];
}

/** Go has no binary package, and the module has no public host, so users unpack it into their project. */
async function buildGoModule({ source, version, seconds, destination }: ClientBuild): Promise<string[]> {
  using stage = mkdtempDisposableSync(join(tmpdir(), 'lastmile-go-'));
  const module = join(stage.path, 'lastmile-go');
  // The tests and the generator read other parts of the repository.
  const filter = (path: string): boolean => !/(_test\.go|\.sh|\.sha256)$/.test(path);
  cpSync(join(source, 'deploy/clients/go'), module, { recursive: true, filter });
  cpSync(join(source, 'LICENSE'), join(module, 'LICENSE'));
  const name = `lastmile-go-${version}.tgz`;
  const members = ['--sort=name', `--mtime=@${seconds}`, '--owner=0', '--group=0', '--numeric-owner'];
  const format = ['--format=gnu', '--mode=u=rwX,go=rX', '--use-compress-program=gzip -n'];
  await run('tar', [...members, ...format, '-cf', join(destination, name), 'lastmile-go'], {
    cwd: stage.path,
  });
  return [name];
}

async function buildJar({ source, version, seconds, destination }: ClientBuild): Promise<string[]> {
  using stage = mkdtempDisposableSync(join(tmpdir(), 'lastmile-java-'));
  await copySources(source, CLIENT_SOURCES.java, stage.path);
  const project = join(stage.path, 'deploy/clients/java');
  await runWithFixedUmask(
    ['mvn', '--quiet', '--batch-mode', '--strict-checksums', '-Dmaven.test.skip', 'package'],
    {
      cwd: project,
      // These options make a short-lived JVM cheaper.
      env: { TZ: 'UTC', MAVEN_OPTS: `-XX:TieredStopAtLevel=1 ${process.env['MAVEN_OPTS'] ?? ''}` },
    },
  );
  const jar = `lastmile-client-${version}.jar`;
  const pom = `lastmile-client-${version}.pom`;
  cpSync(join(project, 'target', jar), join(destination, jar));
  cpSync(join(project, 'pom.xml'), join(destination, pom));
  const sbom = `${jar}.cdx.json`;
  const document = await jarSbom(join(destination, jar), seconds);
  writeFileSync(join(destination, sbom), `${JSON.stringify(document, null, 2)}\n`);
  return [jar, pom, sbom];
}

async function buildWheel({ source, version, seconds, destination }: ClientBuild): Promise<string[]> {
  using stage = mkdtempDisposableSync(join(tmpdir(), 'lastmile-python-'));
  await copySources(source, CLIENT_SOURCES.python, stage.path);
  await runWithFixedUmask(['python3', '-m', 'pip', 'wheel', '--no-deps', '--wheel-dir', destination, '.'], {
    cwd: join(stage.path, 'deploy/clients/python'),
    env: { SOURCE_DATE_EPOCH: String(seconds) },
  });
  return [`lastmile_client-${version}-py3-none-any.whl`];
}

async function copySources(source: string, paths: readonly string[], stage: string): Promise<void> {
  const filter = (path: string): boolean => basename(path) !== '__pycache__';
  for (const path of paths) cpSync(join(source, path), join(stage, path), { recursive: true, filter });
  await run('chmod', ['-R', 'u=rwX,go=rX', stage]);
}

/** Archives record their members' modes. */
function runWithFixedUmask(command: readonly string[], options: Parameters<typeof run>[2]): Promise<string> {
  return run('sh', ['-c', 'umask 022 && exec "$@"', 'sh', ...command], options);
}
