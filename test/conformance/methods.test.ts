import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { runInNewContext } from 'node:vm';
import { afterAll, describe, expect, test } from 'vitest';
import { METHODS, methodByNumber } from '../../broker/base/methods.ts';
import { declaredMethods } from '../../broker/proto/codec.ts';
import { allDefinitions } from '../../broker/proto/definitions.ts';
import { describeFiles } from '../../broker/proto/reflection/descriptors.ts';
import {
  loadProtoFiles,
  TYPE_TABLE_FILE,
  tableLiteral,
  typeTable,
  typeTableSource,
} from '../../deploy/build/type-table.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));

describe('the table of gRPC methods', () => {
  test('lists the same methods as the .proto files, in the same order', () => {
    const table = METHODS.map(({ service, name, streaming }) => ({ service, name, streaming }));
    expect(table).toEqual(
      declaredMethods().map(({ service, name, streaming }) => ({ service, name, streaming })),
    );
  });

  test('gives every method a path and a unique one-byte number', () => {
    for (const method of METHODS) {
      expect(method.path).toBe(`/lastmile.v1.${method.service}/${method.name}`);
      expect(method.number).toBeLessThanOrEqual(255);
      expect(methodByNumber(method.number)).toBe(method);
    }
    expect(new Set(METHODS.map((method) => method.number)).size).toBe(METHODS.length);
  });
});

describe('the generated message types', () => {
  const fresh = mkdtempSync(join(tmpdir(), 'lastmile-types-'));
  afterAll(() => rmSync(fresh, { recursive: true }));

  test('the type table describes the same files as the .proto files do', () => {
    expect(describeFiles(allDefinitions())).toEqual(describeFiles(loadProtoFiles()));
  });

  test("the client's type table has every type that its messages use", () => {
    const table = typeTable(loadProtoFiles(['admin.proto', 'audit.proto']));
    const used = Object.values(table).flatMap((json) => JSON.parse(json).uses);
    expect(Object.keys(table)).toEqual(expect.arrayContaining(used));
    expect(Object.keys(table)).not.toContain('lastmile.v1.Admin');
  });

  test('a table keeps characters that are special in a template literal', () => {
    const table = { 'a.B': JSON.stringify({ option: ['`', '$', '{x}', '\\', '"'].join('') }) };
    expect({ ...runInNewContext(`(${tableLiteral(table)})`) }).toEqual(table);
  });

  test('the committed files match the output of `npm run types`', () => {
    const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
      scripts: Record<string, string>;
    };
    const [, generate = ''] = (scripts.types ?? '').split(' && ');
    const [tool = '', ...words] = generate.split(' ');
    expect(tool).toBe('proto-loader-gen-types');
    const output = words.indexOf('-O') + 1;
    expect(words[output]).toBe('broker/proto/gen');
    const script = join(root, 'node_modules/@grpc/proto-loader/build/bin/proto-loader-gen-types.js');
    execFileSync(process.execPath, [script, ...words.with(output, fresh)], { cwd: root });
    writeFileSync(join(fresh, basename(TYPE_TABLE_FILE)), typeTableSource());

    const files = readdirSync(fresh, { recursive: true, encoding: 'utf8' }).filter((file) =>
      file.endsWith('.ts'),
    );
    const committed = readdirSync(join(root, 'broker/proto/gen'), { recursive: true, encoding: 'utf8' });
    expect(committed.filter((file) => file.endsWith('.ts')).sort()).toEqual(files.sort());
    for (const file of files) {
      const now = readFileSync(join(root, 'broker/proto/gen', file), 'utf8');
      expect(now, `${file}: run npm run types`).toBe(readFileSync(join(fresh, file), 'utf8'));
    }
  });
});
