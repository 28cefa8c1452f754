import { createPrivateKey, X509Certificate } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { FakeWorkloadApi, x509SvidMessage } from '../../../test/fakes/identity/workload-api.ts';
import { DEAD_ENDS } from '../../../test/fakes/network/dead-ends.ts';
import { readX509Context, workloadMessage } from './messages.ts';
import { WorkloadApi, WorkloadApiError } from './workload-api.ts';

const ID = 'spiffe://example.org/api';
const [ours, theirs] = await Promise.all([SvidIssuer.create(), SvidIssuer.create('partner.example')]);
const issue = async () => ({ spiffeId: ID, ...(await ours.issue(ID)) });
const [first, second] = await Promise.all([issue(), issue()]);
const x509Bundles = {
  'example.org': `${ours.certificate}\n`,
  'partner.example': `${theirs.certificate}\n${ours.certificate}\n`,
};
const events = new EventEmitter();
const watcher = {
  onUpdate: (update: unknown) => void events.emit('update', update),
  onError: (error: WorkloadApiError) => void events.emit(error.fault, error.message),
};
const next = async (event: string): Promise<unknown> => (await once(events, event))[0];
const having = ({ certificate }: typeof first) => ({
  svids: [{ spiffeId: ID, certificate: `${certificate}\n` }],
});

let agent: FakeWorkloadApi;
let api: WorkloadApi;
beforeEach(async () => {
  agent = await FakeWorkloadApi.start({
    svids: [first],
    x509Bundles,
    jwtBundles: { 'example.org': '{"keys":[]}' },
  });
  api = new WorkloadApi(agent.address);
});
afterEach(() => {
  api.close();
  agent.stop();
});

describe('the Workload API client', () => {
  test.each(DEAD_ENDS)(
    'dials again if the agent %s, and leaves no socket after `close`',
    async (_, start) => {
      await using end = await start();
      api = new WorkloadApi(`tcp://127.0.0.1:${end.port}`);
      api.watchX509Svids(watcher);
      expect(await next('away')).toContain('no answer within 4000 ms');
      expect(end.clientSockets()).toEqual([]);
      await expect.poll(() => end.clientSockets()).toHaveLength(1);
      api.close();
      await expect.poll(() => end.clientSockets(), { timeout: 3000 }).toEqual([]);
    },
  );

  test('watches SVIDs and keeps a separate bundle per trust domain', async () => {
    api.watchX509Svids(watcher);
    expect(await next('update')).toMatchObject({
      ...having(first),
      bundles: new Map(Object.entries(x509Bundles)),
    });
    agent.set({ svids: [second] });
    expect(await next('update')).toMatchObject(having(second));
  });

  test('watches X.509 and JWT bundles', async () => {
    api.watchX509Bundles(watcher);
    expect(await next('update')).toEqual(new Map(Object.entries(x509Bundles)));
    api.watchJwtBundles(watcher);
    expect(await next('update')).toEqual(new Map([['example.org', '{"keys":[]}']]));
  });

  test('reconnects when the agent closes the stream, crashes or briefly has no identity', async () => {
    api.watchX509Svids(watcher);
    await next('update');
    agent.endStreams();
    expect(await next('away')).toContain('it ended the stream');
    await next('update');
    agent.crash();
    await next('away');
    agent.set({ svids: [] });
    await Promise.all([next('denied'), agent.listen()]);
    agent.set({ svids: [second] });
    expect(await next('update')).toMatchObject(having(second));
  });

  const good = x509SvidMessage(first, ours.certificate);
  test.each([
    ['no SVID', { svids: [] }],
    ['no bundle', { svids: [{ ...good, bundle: undefined }] }],
    [
      'a mismatched private key',
      { svids: [x509SvidMessage({ ...first, key: second.key }, ours.certificate)] },
    ],
    ['another SPIFFE ID', { svids: [{ ...good, spiffeId: `${ID}/other` }] }],
    ['a truncated certificate', { svids: [{ ...good, x509Svid: good.x509Svid.subarray(0, 99) }] }],
    ['PEM instead of DER', { svids: [{ ...good, bundle: Buffer.from(ours.certificate) }] }],
    ['a bad trust domain', { svids: [good], federatedBundles: { 'spiffe://UP': good.bundle } }],
  ])('discards a response with %s and accepts the next', async (_, message) => {
    api.watchX509Svids(watcher);
    await next('update');
    agent.send('FetchX509SVID', message);
    await next('malformed');
    agent.set({ svids: [second] });
    expect(await next('update')).toMatchObject(having(second));
  });

  test('either rejects a corrupted response or returns an SVID with a matching key and ID', async () => {
    const whole = workloadMessage('X509SVIDResponse')
      .encode({ svids: [good] })
      .finish();
    const damage = fc.array(fc.tuple(fc.nat(whole.length - 1), fc.nat(255)), { minLength: 1, maxLength: 3 });
    await fc.assert(
      fc.property(damage, async (changes) => {
        const bytes = Buffer.from(whole);
        for (const [at, value] of changes) bytes[at] = value;
        const read = await Promise.resolve(bytes)
          .then(readX509Context)
          .catch((error: Error) => error);
        if (read instanceof Error) return;
        const [{ spiffeId, certificate, key }] = read.svids;
        expect([spiffeId, new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key))]).toEqual([
          ID,
          true,
        ]);
      }),
      { numRuns: 300 },
    );
  });

  test('fetches a JWT-SVID for an audience and supports cancellation', async () => {
    const given = new AbortController();
    await expect(api.fetchJwtSvid('aud', given.signal)).rejects.toMatchObject({ fault: 'denied' });
    agent.set({ jwtSvid: (audience, spiffeId) => `${audience} ${spiffeId}` });
    expect(await api.fetchJwtSvid('aud', given.signal, ID)).toBe(`aud ${ID}`);
    agent.set({ jwtSvid: () => new Promise(() => given.abort()) });
    await expect(api.fetchJwtSvid('aud', given.signal)).rejects.toMatchObject({ fault: 'away' });
  });

  test('accepts only the endpoint addresses that the SPIFFE standard allows', () => {
    for (const address of ['unix:/a', 'unix:///a/b', 'tcp://127.0.0.1:80', 'tcp://[::1]:80'])
      expect(() => new WorkloadApi(address)).not.toThrow();
    for (const address of '/a unix:a unix://host/a unix:///a?b tcp://host:80 tcp://1.2.3.4 tcp://1.2.3.4:80/a tcp://1.2.3.4:65536'.split(
      ' ',
    ))
      expect(() => new WorkloadApi(address), address).toThrow(WorkloadApiError);
  });
});
