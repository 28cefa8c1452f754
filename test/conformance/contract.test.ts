import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { contractOf, controlLines, ownProtoFiles, protoFiles, storedContract } from './contract.ts';
import { unintended } from './contract-removals.ts';

const proto = fileURLToPath(new URL('../../broker/proto/', import.meta.url));
const read = (file: string): string => readFileSync(`${proto}${file}`, 'utf8');

describe('wire compatibility with existing generated clients', () => {
  const now = new Set(contractOf());
  const missing = storedContract().filter((line) => !now.has(line));
  const control = controlLines(storedContract());

  test('keeps every recorded field, enum value and method, with its number and type', () => {
    expect(storedContract().length).toBeGreaterThan(450);
    expect(unintended(missing)).toEqual([]);
  });

  test('the workload API loses nothing, not even by an intended removal', () => {
    expect(missing.filter((line) => !control.includes(line))).toEqual([]);
  });

  test.each([
    ['KeyUse.Sign(', false],
    ['SignRequest.key ', false],
    ['Attestation.', false],
    ['LogPosition.', false],
    ['Admin.GetStatus(', true],
    ['GetStatusResponse.', true],
  ])('whether only the control API uses %s is %s', (name, isControl) => {
    const line = storedContract().find((one) => one.startsWith(`lastmile.v1.${name}`));
    expect(line).toBeDefined();
    expect(control.includes(line!)).toBe(isControl);
  });

  test('no field takes the number of a removed one', () => {
    const numbers = storedContract().flatMap(
      (line) =>
        line
          .match(/^(\S+)\.\w+ = (\d+) /)
          ?.slice(1)
          .join() ?? [],
    );
    expect(new Set(numbers).size).toBe(numbers.length);
  });

  test('the API snapshot in contract.txt lists every current .proto definition', () => {
    const stored = new Set(storedContract());
    expect(
      [...now].filter((line) => !stored.has(line)),
      'run npm run types',
    ).toEqual([]);
  });

  test.each([
    ['a changed field number', 'string key = 1;', 'string key = 9;'],
    ['a changed field type', 'string key = 1;', 'bytes key = 1;'],
    ['a renamed field', 'string key = 1;', 'string key_name = 1;'],
    ['a renamed oneof', 'oneof content {', 'oneof body {'],
  ])('detects %s as a breaking change', (_what, before, after) => {
    const source = read('lastmile/v1/key_use.proto');
    expect(source).toContain(before);
    const changed = new Set(
      contractOf(proto, new Map([['lastmile/v1/key_use.proto', source.replace(before, after)]])),
    );
    expect(storedContract().filter((line) => !changed.has(line))).not.toEqual([]);
  });
});

describe('third-party .proto files', () => {
  test('each file matches the digest listed with its source', () => {
    const table = [
      ...read('third-party/README.md').matchAll(/^\| `(\S+\.proto)` \| [^|]+ \| `([0-9a-f]{64})` \|$/gm),
    ];
    expect(table.map((row) => row[1]).sort()).toEqual(protoFiles(`${proto}third-party/`));
    for (const [, file, digest] of table) {
      expect([
        file,
        createHash('sha256')
          .update(read(`third-party/${file}`))
          .digest('hex'),
      ]).toEqual([file, digest]);
    }
  });

  test('Lastmile’s own files are separate, and declare only the lastmile.v1 package', () => {
    for (const file of ownProtoFiles())
      expect([file, /^package (\S+);$/m.exec(read(file))?.[1]]).toEqual([file, 'lastmile.v1']);
    const places = protoFiles(proto).map((file) => file.split('/')[0]);
    expect([...new Set(places)]).toEqual(['lastmile', 'third-party']);
  });
});

describe('language options in .proto files', () => {
  test.each(ownProtoFiles())('%s names its package in Go, Java and C#', (file) => {
    const options = [...read(file).matchAll(/^option (\w+) = (.+);$/gm)].map((match) => [match[1], match[2]]);
    const name = file.slice('lastmile/v1/'.length, -'.proto'.length);
    const outer = name.replace(/(?:^|_)(.)/g, (_, letter: string) => letter.toUpperCase());
    expect(Object.fromEntries(options)).toEqual({
      go_package: '"lastmile/v1;lastmilev1"',
      java_package: '"lastmile.v1"',
      java_multiple_files: 'true',
      java_outer_classname: `"${outer}Proto"`,
      csharp_namespace: '"Lastmile.V1"',
    });
  });
});
