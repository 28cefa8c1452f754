import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { licences } from '../../../deploy/build/licences.ts';
import { MAIN } from '../../fakes/instance/instance.ts';

const built = (file) => readFileSync(join(MAIN, '../..', file), 'utf8');
const sections = () => built('THIRD-PARTY-LICENSES').split(/^== /m).slice(1);

test('the SBOM of a build lists the same packages as its licence file', () => {
  const libraries = JSON.parse(built('sbom.cdx.json')).components.filter(({ type }) => type === 'library');
  expect(libraries.map(({ name }) => name)).toEqual(expect.arrayContaining(['jose', 'pg', 'cborg']));
  expect(libraries.map(({ name, version }) => `${name} ${version}`).sort()).toEqual(
    sections()
      .map((section) => section.split(' (')[0])
      .sort(),
  );
});

test.each([
  ['jose', 'its LICENSE file', /Copyright.*Permission is hereby granted/s],
  ['pgpass', 'its README', /Copyright.*Permission is hereby granted/s],
  ['@sigstore/verify', 'the standard Apache text', /END OF TERMS AND CONDITIONS/],
])('the build takes the licence of %s from %s', (name, _, text) => {
  expect(sections().find((section) => section.startsWith(`${name} `))).toMatch(text);
});

test.each([
  ['an empty LICENSE', 'LICENSE', '\n'],
  ['a NOTICE', 'NOTICE', 'Contains other software.'],
  ['the name of a licence', 'README.md', '## License\n\nMIT\n'],
])('the build rejects a dependency for lacking licence text if it has only %s', (_, file, text) => {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-licence-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'package.json'), '{"name":"bare","version":"1.0.0","license":"MIT"}');
  writeFileSync(join(directory, file), text);
  expect(() => licences([directory])).toThrow(/bare 1\.0\.0.*no licence text/);
});
