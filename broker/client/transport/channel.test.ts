import { Metadata, status } from '@grpc/grpc-js';
import { describe, expect, it } from 'vitest';
import { call } from './channel.ts';
import { fromServiceError } from './errors.ts';

describe('fallback when grpc-js internals change', () => {
  const callWith = (makeUnaryRequest, signal?) =>
    call(
      { getChannel: () => ({ createCall: () => ({}) }), makeUnaryRequest },
      '/Service/Method',
      Buffer.from('request'),
      { decode: (bytes) => ({ text: bytes.toString() }) },
      { deadlineAt: Number.POSITIVE_INFINITY, signal },
    );

  it('a call succeeds through the public makeUnaryRequest API', async () => {
    const echo = (_path, _encode, _decode, request, _metadata, _options, done) => done(null, request);
    expect(await callWith(echo)).toEqual({ text: 'request' });
  });

  it("a failed call's gRPC status is still mapped to an error reason", async () => {
    const failure = { code: status.UNIMPLEMENTED, details: '', metadata: new Metadata() };
    const failing = callWith((...parameters) => parameters.at(-1)(failure));
    await expect(failing).rejects.toMatchObject({ reason: 'PROTOCOL_MISMATCH' });
  });

  it('a call can be cancelled', async () => {
    const controller = new AbortController();
    let cancellations = 0;
    const pending = callWith(() => ({ cancel: () => cancellations++ }), controller.signal);
    controller.abort();
    await expect(pending).rejects.toMatchObject({ reason: 'CANCELLED' });
    expect(cancellations).toBe(1);
  });
});

it('names every status code as grpc-js does', () => {
  const names = Object.keys(status).filter((name) => status[name] > 0);
  expect(names).toHaveLength(16);
  for (const name of names) expect(fromServiceError({ code: status[name], details: '' }).code).toBe(name);
});
