/** Generates the CycloneDX 1.6 SBOM of the Java library's jar, from the Maven metadata in it. */

import { globSync, mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { digestOf } from './provenance.ts';
import { ReleaseError } from './release-error.ts';
import { run } from './run.ts';
import { type Component, sbomHeader } from './sbom.ts';

const OWN_METADATA = 'META-INF/maven/lastmile/lastmile-client/pom.properties';

/** @param seconds the commit's Unix time @throws ReleaseError */
export async function jarSbom(jar: string, seconds: number): Promise<object> {
  using unpacked = mkdtempDisposableSync(join(tmpdir(), 'lastmile-jar-'));
  await run('jar', ['xf', resolve(jar), 'META-INF/maven'], { cwd: unpacked.path });
  const own = componentOf(join(unpacked.path, OWN_METADATA));
  const components = globSync('META-INF/maven/*/*/pom.properties', { cwd: unpacked.path })
    .filter((file) => file !== OWN_METADATA)
    .sort()
    .map((file) => componentOf(join(unpacked.path, file)));
  return {
    ...sbomHeader(own, { sha256: digestOf(jar), seconds }),
    components,
    dependencies: [{ ref: own['bom-ref'], dependsOn: components.map((component) => component['bom-ref']) }],
  };
}

function componentOf(file: string): Component {
  const text = readFileSync(file, 'utf8');
  const [group, name, version] = ['groupId', 'artifactId', 'version'].map((property) => {
    const value = new RegExp(`^${property}=([\\w.-]+)$`, 'm').exec(text)?.[1];
    if (value !== undefined) return value;
    throw new ReleaseError(
      'BUILD_FAILED',
      `${file} has no valid ${property}: check the Java library's pom.xml`,
    );
  });
  const purl = `pkg:maven/${group}/${name}@${version}`;
  return { type: 'library', 'bom-ref': purl, group, name, version, purl };
}
