/** Generates a package's CycloneDX 1.6 SBOM, which lists the npm packages and the runtime that it contains. */

import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { digestOf } from './provenance.ts';
import { ReleaseError } from './release-error.ts';

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license?: unknown;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
}

interface Lockfile {
  readonly packages: Readonly<Record<string, { readonly integrity?: string }>>;
}

interface Sbom {
  readonly [field: string]: unknown;
  readonly components: readonly object[];
}

export interface Component {
  readonly [field: string]: unknown;
  readonly 'bom-ref': string;
}

interface SbomOptions {
  /** The package's hex digest, and its commit time in Unix seconds; unknown to an SBOM inside the package. */
  readonly archive?: { readonly sha256: string; readonly seconds: number };
  /** The package's own package.json. */
  readonly manifestFile?: string;
  /** What the package contains beside npm packages. */
  readonly runtime?: readonly Component[];
}

/** Writes the SBOM that the package in `out` carries: the `included` packages of `tree`, and the copied .proto files. */
export function writeSbom(
  tree: string,
  included: readonly string[],
  out: string,
  runtime: readonly Component[] = [],
): void {
  const sbom = sbomOf(tree, included, { manifestFile: join(out, 'package.json'), runtime });
  const files = globSync('{,broker/}proto/third-party/**/*.proto', { cwd: out })
    .sort()
    .map((name) => ({
      type: 'file',
      name,
      hashes: [{ alg: 'SHA-256', content: digestOf(join(out, name)) }],
    }));
  const components = [...sbom.components, ...files];
  writeFileSync(join(out, 'sbom.cdx.json'), `${JSON.stringify({ ...sbom, components })}\n`);
}

/**
 * @param tree the source that was built, with its lockfile and node_modules
 * @param included the directories of the packages that are bundled or copied into the build, relative to `tree`
 * @throws ReleaseError (`BUILD_FAILED`) if the lockfile has no SHA-512 for a package
 */
export function sbomOf(
  tree: string,
  included: readonly string[],
  { archive, manifestFile = join(tree, 'package.json'), runtime = [] }: SbomOptions,
): Sbom {
  const read = <T>(...path: string[]): T => JSON.parse(readFileSync(join(tree, ...path), 'utf8')) as T;
  const { packages } = read<Lockfile>('package-lock.json');
  // Identify components by path, because one version can be installed in several places.
  const paths = included.toSorted();
  const own = JSON.parse(readFileSync(manifestFile, 'utf8')) as Manifest;
  const refOf = (path: string): string => path || own.name;
  const runtimeRefs = runtime.map((component) => component['bom-ref']);
  const libraries = paths.map((path) => {
    const manifest = read<Manifest>(path, 'package.json');
    const [, digest] = /(?:^| )sha512-(\S+)/.exec(packages[path]?.integrity ?? '') ?? [];
    if (digest === undefined)
      throw new ReleaseError('BUILD_FAILED', `package-lock.json has no SHA-512 of ${path}: reinstall it`);
    return {
      type: 'library',
      'bom-ref': path,
      ...described(manifest),
      purl: `pkg:npm/${manifest.name.replace('@', '%40')}@${encodeURIComponent(manifest.version)}`,
      // The digest of the package's npm tarball.
      hashes: [{ alg: 'SHA-512', content: Buffer.from(digest, 'base64').toString('hex') }],
    };
  });
  const dependencies = ['', ...paths].map((path) => {
    const manifest = read<Manifest>(path, 'package.json');
    const names = {
      ...manifest.dependencies,
      ...manifest.optionalDependencies,
      ...manifest.peerDependencies,
    };
    return {
      ref: refOf(path),
      dependsOn:
        path === ''
          ? [...paths, ...runtimeRefs]
          : Object.keys(names).flatMap((name) => resolved(name, path, paths)),
    };
  });
  return {
    ...sbomHeader({ type: 'application', 'bom-ref': refOf(''), ...described(own) }, archive),
    components: [...libraries, ...runtime],
    dependencies: [...dependencies, ...runtimeRefs.map((ref) => ({ ref, dependsOn: [] }))],
  };
}

/** Returns the fields that identify an SBOM and its subject. */
export function sbomHeader(subject: Component, archive: SbomOptions['archive']): object {
  return {
    $schema: 'http://cyclonedx.org/schema/bom-1.6.schema.json',
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    serialNumber: archive && `urn:uuid:${uuidOf(archive.sha256)}`,
    version: 1,
    metadata: {
      timestamp: archive && new Date(archive.seconds * 1000).toISOString(),
      lifecycles: [{ phase: 'build' }],
      component: {
        ...subject,
        hashes: archive && [{ alg: 'SHA-256', content: archive.sha256 }],
      },
    },
  };
}

function described({ name, version, license }: Manifest): object {
  return { name, version, ...(typeof license === 'string' ? { licenses: [{ expression: license }] } : {}) };
}

/** Resolves `name` from the package at `from` as Node does. Returns an empty list if it is not in the build. */
function resolved(name: string, from: string, paths: readonly string[]): readonly string[] {
  const here = join(from, 'node_modules', name);
  if (paths.includes(here)) return [here];
  return from === '' ? [] : resolved(name, from.slice(0, from.lastIndexOf('node_modules/')), paths);
}

/** Derives a version 8 UUID (RFC 9562, 5.8) from a digest, because a random one would break reproducibility. */
function uuidOf(hex: string): string {
  return hex.replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, '$1-$2-8$3-8$4-$5');
}
