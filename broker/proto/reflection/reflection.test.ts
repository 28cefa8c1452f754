import protobuf from 'protobufjs';
import descriptorSchema from 'protobufjs/google/protobuf/descriptor.json' with { type: 'json' };
import { expect, it } from 'vitest';
import type { ListenerRole } from '../../base/methods.ts';
import { reflect } from './reflection.ts';

const FIELDS = { filename: 3, symbol: 4, extension: 5, list: 7 } as const;
const FILE = protobuf.Root.fromJSON(descriptorSchema).lookupType('google.protobuf.FileDescriptorProto');
const RESPONSE = protobuf
  .parse(`syntax = "proto3";
    message Items { repeated bytes items = 1; }
    message Error { int32 code = 1; }
    message Response { Items files = 4; Items services = 6; Error error = 7; }`)
  .root.lookupType('Response');

function ask(role: ListenerRole, query: keyof typeof FIELDS, text = '') {
  const request = protobuf.Writer.create()
    .uint32(FIELDS[query] * 8 + 2)
    .string(text)
    .finish();
  const { files, services, error } = RESPONSE.toObject(RESPONSE.decode(reflect(role, request)!));
  return {
    files: files?.items.map((bytes: Buffer) => FILE.toObject(FILE.decode(bytes))['name']),
    services: services?.items.map((bytes: Buffer) => bytes.toString('utf8', 2)),
    code: error?.code,
  };
}

it("lists each listener's own services", () => {
  const health = 'grpc.health.v1.Health';
  expect(ask('workload', 'list').services).toEqual(['lastmile.v1.KeyUse', 'lastmile.v1.Attestation', health]);
  expect(ask('control', 'list').services).toEqual([
    'lastmile.v1.Admin',
    'lastmile.v1.Audit',
    'lastmile.v1.Approvals',
    health,
  ]);
});

it('returns the file of a method first, and then its imports', () => {
  const [first, ...imports] = ask('workload', 'symbol', 'lastmile.v1.KeyUse.Sign').files;
  expect(first).toBe('lastmile/v1/key_use.proto');
  expect(imports).toEqual(expect.arrayContaining(['lastmile/v1/common.proto', 'google/protobuf/any.proto']));
});

it.each([
  ['workload', 'symbol', 'lastmile.v1.Admin'],
  ['workload', 'symbol', 'lastmile.v1.FreezeRequest'],
  ['workload', 'filename', 'lastmile/v1/admin.proto'],
  ['workload', 'extension', ''],
  ['control', 'symbol', 'lastmile.v1.KeyUse'],
] as const)('the %s listener has no %s “%s”', (role, query, text) => {
  expect(ask(role, query, text)).toEqual({ code: 5 });
});

it('refuses a malformed or oversized request', () => {
  expect(reflect('workload', Buffer.from([0x0f]))).toBeUndefined();
  const long = protobuf.Writer.create()
    .uint32(FIELDS.symbol * 8 + 2)
    .string('x'.repeat(2000));
  expect(reflect('workload', long.finish())).toBeUndefined();
});
