import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { aesV3Envelope } from '../../test/fakes/aes-envelope-v3.ts';
import { connect, LastmileClient, LastmileError } from './client.ts';
import { DataKeys } from './data-keys.ts';
import { DataKeyCache, MAX_CACHED_KEYS } from './envelope/data-key-cache.ts';
import { FRAME_BYTES } from './envelope/frames.ts';
import { invalidRequest } from './transport/errors.ts';
import { Transport } from './transport/transport.ts';

const key = 'k';
const HOUR = 3_600_000;
const GUESS_LIMITED = Buffer.from([...Buffer.from('LMc1'), 0, 6, 3]);
const RSA = Buffer.from([...Buffer.from('LMc1'), 0, 6, 2]);
const text = ({ plaintext }) => plaintext.toString('utf8');
const times = (count, call) => Promise.all(Array.from({ length: count }, (_, index) => call(index)));

/** A client whose broker "wraps" a key by putting `prefix` before it. */
function setUp(limits?, settings = {}) {
  const clock = { now: 0, wall: 0 };
  const broker = {
    prefix: Buffer.from('wrapped'),
    /** See deploy/clients/data-key-cache.json. */
    mode: 'plain',
    lookUps: 0,
    before: undefined,
    beforeLookUp: undefined,
    requests: [],
    keys: [],
  };
  const unused = { close: () => undefined };
  const transport = new Transport({ target: 'a:1', deadlineMs: HOUR }, unused, unused, {});
  transport.unary = async (method, request, options) => {
    const isRsa = broker.prefix === RSA;
    if (method.path.endsWith('ListKeys')) {
      broker.lookUps++;
      await broker.beforeLookUp?.();
      return { keys: [{ key, algorithms: [isRsa ? 'RSA-OAEP-256' : 'A256GCM'] }] };
    }
    broker.requests.push({ ...request, chargesRetries: method.chargesRetries });
    await broker.before?.(options);
    if (broker.mode === 'POLICY_DENIED') throw new LastmileError(broker.mode, '', { performed: 'no' });
    if (isRsa && request.associatedData.length > 0) throw invalidRequest('RSA has no associated data');
    const plaintext = request.ciphertext ? Buffer.from(request.ciphertext.subarray(7)) : randomBytes(32);
    broker.keys.push(plaintext);
    const wrapped = Buffer.concat([broker.prefix, plaintext]);
    return {
      plaintext,
      wrapped,
      ciphertext: wrapped,
      version: 3,
      log: {},
      shared: broker.mode !== 'quorum' && request.shared,
      cacheable: broker.mode === 'plain' && request.shared !== false,
    };
  };
  transport.withRoutes = () => transport;
  const cache =
    limits &&
    new DataKeyCache(
      { maxAgeMs: HOUR, maxUses: 100, ...limits },
      { now: () => clock.now, wall: () => clock.wall },
    );
  const client = new LastmileClient(transport, {
    dataKeys: new DataKeys(transport, cache, settings),
  });
  const seal = (input = {}, options = {}) => client.seal({ key, plaintext: 'x', ...input }, options);
  const wiped = () => broker.keys.map((bytes) => bytes.every((byte) => byte === 0));
  return { client, broker, clock, seal, wiped };
}

it('never retries a guess through `call`, and refuses an unknown field there', async () => {
  const { client, broker } = setUp();
  await client.call('Decrypt', { key, ciphertext: GUESS_LIMITED });
  await client.call('Decrypt', { key, ciphertext: RSA });
  expect(broker.requests.map(({ chargesRetries }) => chargesRetries)).toEqual([true, false]);
  await expect(client.call('Decrypt', { key, aad: 'row 1' })).rejects.toThrow('associatedData');
});

const CONVERSION = '`lastmile re-encrypt --new-data-key --allow-aes-envelope-v3`';
const storedV3 = () => aesV3Envelope(setUp().client, { key, plaintext: 'x' });

it('opens version 3 under AES only with `allowAesEnvelopeV3`, also for a stream and a subject', async () => {
  const ciphertext = await storedV3();
  const readings = ({ client }) =>
    [client, client.onBehalfOf('alice')].flatMap((reader) => [
      reader.open({ key, ciphertext }).then(text),
      buffer(reader.openStream({ key, ciphertext: Readable.from([ciphertext]) })).then(String),
    ]);
  const refusing = setUp({});
  for (const { reason: error } of await Promise.allSettled(readings(refusing))) {
    expect(error).toMatchObject({ reason: 'CIPHERTEXT_REJECTED', performed: 'no' });
    expect(error.message).toContain(CONVERSION);
    expect(error.message).toContain('`allowAesEnvelopeV3: true`');
  }
  expect(refusing.broker.requests).toEqual([]);
  expect(await Promise.all(readings(setUp({}, { allowAesEnvelopeV3: true })))).toEqual(Array(4).fill('x'));
});

it.each([false, true])('never rewraps version 3 under AES (allowed: %s)', async (allowAesEnvelopeV3) => {
  const { client, broker } = setUp(undefined, { allowAesEnvelopeV3 });
  await expect(client.rewrap({ key, ciphertext: await storedV3() })).rejects.toThrow(CONVERSION);
  expect(broker.requests).toEqual([]);
});

it.each([false, true])('never rewraps from RSA to AES (allowed: %s)', async (allowAesEnvelopeV3) => {
  const { client, broker, seal } = setUp(undefined, { allowAesEnvelopeV3 });
  const aes = broker.prefix;
  broker.prefix = RSA;
  const stored = { key, ciphertext: (await seal()).ciphertext };
  expect((await client.rewrap(stored)).ciphertext).toEqual(stored.ciphertext);
  broker.prefix = aes;
  await expect(client.rewrap(stored)).rejects.toMatchObject({
    reason: 'CIPHERTEXT_REJECTED',
    message: expect.stringContaining('`lastmile re-encrypt --new-data-key`'),
  });
});

it.each([Buffer.from('wrapped'), RSA])('marks only an envelope as a data key in a rewrap', async (prefix) => {
  const { client, broker, seal } = setUp();
  broker.prefix = prefix;
  await client.rewrap({ key, ciphertext: (await seal()).ciphertext });
  await client.rewrap({ key, ciphertext: Buffer.concat([prefix, Buffer.alloc(32)]) });
  expect(broker.requests.slice(1).map(({ dataKey }) => dataKey)).toEqual([true, false]);
});

it.each([undefined, {}])(
  'names the operation that a denied call needs, with the cache %j',
  async (limits) => {
    const { client, broker, seal } = setUp(limits);
    const { ciphertext } = await setUp().seal();
    const details = { code: 'PERMISSION_DENIED', performed: 'no', metadata: { entry: '7' } };
    const forSeal = '`seal` needs the operation generate-data-key';
    const forOpen = '`open` needs the operation decrypt';
    for (const [call, hint] of [
      [seal, forSeal],
      [() => client.sealStream({ key, plaintext: Readable.from(['x']) }).next(), forSeal],
      [() => client.open({ key, ciphertext }), forOpen],
      [() => client.open({ key, ciphertext: RSA }), forOpen],
      [() => client.openStream({ key, ciphertext: Readable.from([ciphertext]) }).next(), forOpen],
      [() => client.rewrap({ key, ciphertext }), '`rewrap` needs the operation re-encrypt'],
    ]) {
      for (const [reason, message] of [
        ['POLICY_DENIED', `refused; ${hint}`],
        ['RATE_LIMITED', 'refused'],
      ]) {
        broker.before = () => Promise.reject(new LastmileError(reason, 'refused', details));
        const error = await call().catch((refusal) => refusal);
        expect(error).toBeInstanceOf(LastmileError);
        expect(error).toMatchObject({ reason, message, ...details });
      }
    }
  },
);

it('refuses a `version` for `seal`, unless it comes from a spread result', async () => {
  const { client } = setUp();
  const refusal = { reason: 'REQUEST_INVALID', message: expect.stringContaining('`version`') };
  for (const plaintext of ['x', Buffer.from('x')]) {
    await expect(client.seal({ key, plaintext, version: 1 })).rejects.toMatchObject(refusal);
  }
  expect(() => client.sealStream({ key, plaintext: Readable.from(['x']), version: 1 })).toThrow('`version`');
  const request = { key, plaintext: 'x', version: undefined };
  const sealed = await client.seal(request);
  const results = [
    sealed,
    await client.open({ ...request, ...sealed }),
    { plaintext: 'x', version: 1, log: {} },
  ];
  for (const result of results) {
    expect(text(await client.open({ key, ...(await client.seal({ ...request, ...result })) }))).toBe('x');
  }
});

it('encodes the result of `rewrap` and each piece of a stream', async () => {
  const { client } = setUp();
  const pieces = await Array.fromAsync(client.sealStream({ key, plaintext: Readable.from(['x']) }));
  const opened = await Array.fromAsync(client.openStream({ key, ciphertext: Readable.from(pieces) }));
  const { ciphertext } = await client.rewrap({ key, ciphertext: Buffer.concat(pieces) });
  for (const bytes of [...pieces, ...opened, ciphertext]) {
    expect(bytes.toString('hex')).toBe(Buffer.from(bytes).toString('hex'));
  }
});

it("shares the look-up of a key in a burst, but not the first call's abort", async () => {
  const { broker, seal } = setUp();
  broker.beforeLookUp = () => {
    if (broker.lookUps === 1) throw new LastmileError('CANCELLED', '', { performed: 'no' });
  };
  const outcomes = await times(50, () => seal().catch((error) => error));
  expect(outcomes.map(({ reason }) => reason)).toEqual(['CANCELLED', ...Array(49).fill(undefined)]);
  expect(broker.lookUps).toBe(2);
});

describe('without the cache', () => {
  it.each([0, 1, FRAME_BYTES, 3 * FRAME_BYTES + 1])(
    'seals and opens %i bytes, whole and as a stream',
    async (size) => {
      const { client, broker, wiped } = setUp();
      const plaintext = Buffer.alloc(size, 'abc');
      const bound = { key, associatedData: 'row 1', encryptionContext: { customer: 'a' } };
      const sealed = await client.seal({ ...bound, plaintext });
      expect(sealed.version).toBe(3);
      expect(sealed.ciphertext.toString('latin1', 0, 20)).toBe('lastmile-envelope-v4');
      const pieces = client.openStream({ ...bound, ciphertext: Readable.from([sealed.ciphertext]) });
      expect((await buffer(pieces)).equals(plaintext)).toBe(true);
      const ciphertext = await buffer(
        client.sealStream({ ...bound, plaintext: new Blob([plaintext]).stream() }),
      );
      const opened = await client.open({ ...bound, ...sealed, ciphertext });
      expect([plaintext.equals(opened.plaintext), opened.version]).toEqual([true, 3]);
      expect(broker.requests[0]).toMatchObject({ shared: false, encryptionContext: { customer: 'a' } });
      expect(wiped()).toEqual([true, true, true, true]);
    },
  );

  it("refuses to open an envelope's wrapped key as a value", async () => {
    const { client, broker, wiped } = setUp();
    const direct = (length) => ({ key, ciphertext: Buffer.concat([broker.prefix, Buffer.alloc(length, 1)]) });
    await expect(client.open(direct(32))).rejects.toMatchObject({ reason: 'CIPHERTEXT_REJECTED' });
    expect(wiped()).toEqual([true]);
    for (const associatedData of ['lastmile-envelope-v4\0', 'lastmile-envelope-v2\0row 1'])
      await expect(client.open({ ...direct(32), associatedData })).rejects.toThrow('may be the data key');
    expect((await client.open(direct(31))).plaintext).toHaveLength(31);
    expect((await client.open({ ...direct(32), associatedData: 'row 1' })).plaintext).toHaveLength(32);
  });

  it('rejects other associated data, and a ciphertext that is cut off or extended', async () => {
    const { client, seal } = setUp();
    const { ciphertext } = await seal({ plaintext: Buffer.alloc(FRAME_BYTES + 1) });
    const rejected = { reason: 'CIPHERTEXT_REJECTED', code: 'INVALID_ARGUMENT' };
    await expect(client.open({ key, ciphertext, associatedData: 'a' })).rejects.toMatchObject(rejected);
    const cut = [30, 128, -17, -1].map((end) => ciphertext.subarray(0, end));
    for (const damaged of [...cut, Buffer.concat([ciphertext, Buffer.of(0)]), Buffer.alloc(1 << 18)]) {
      await expect(client.open({ key, ciphertext: damaged })).rejects.toMatchObject(rejected);
      const stream = client.openStream({ key, ciphertext: Readable.from([damaged]) });
      await expect(buffer(stream)).rejects.toMatchObject(rejected);
    }
  });

  it('reads a stream only as far as it is consumed, and ends it on an abort', async () => {
    const { client, wiped } = setUp();
    const source = { read: 0, hasEnded: false };
    async function* endless() {
      try {
        for (; ; source.read++) yield Buffer.alloc(FRAME_BYTES);
      } finally {
        source.hasEnded = true;
      }
    }
    const abort = new AbortController();
    const stream = client.sealStream({ key, plaintext: endless() }, { signal: abort.signal });
    await times(3, () => stream.next());
    abort.abort();
    await expect(stream.next()).rejects.toMatchObject({ reason: 'CANCELLED' });
    expect([source, wiped()]).toEqual([{ read: 3, hasEnded: true }, [true]]);
  });

  it.each([
    ['`plaintext` is missing', (client) => client.seal({ key })],
    ['`ciphertext` is missing', (client) => client.open({ key })],
    ['not a string', (client) => client.open({ key, ciphertext: 'AAAA' })],
    ['a plain object', (client) => client.seal({ key, plaintext: '', encryptionContext: new Map() })],
    ['must be a stream', async (client) => client.sealStream({ key, plaintext: Buffer.of(1) })],
    ['not a string', (client) => client.openStream({ key, ciphertext: Readable.from(['text']) }).next()],
    ['`maxAgeMs` and `maxUses`', () => connect({ dataKeyCache: { maxAgeMs: 1 } })],
    [
      '`maxAgeMs` and `maxUses`',
      () => connect({ dataKeyCache: { maxAgeMs: Number.POSITIVE_INFINITY, maxUses: 1 } }),
    ],
    ['`maxAgeMs` and `maxUses`', () => connect({ dataKeyCache: { maxAgeMs: 1, maxUses: 0 } })],
    ['4 or unset', () => connect({ envelopeVersion: '4' })],
    ['true or false', () => connect({ envelopeVersion: 4, refuseAesEnvelopeV3: 'true' })],
    ['`allowAesEnvelopeV3` reads', () => connect({ envelopeVersion: 3 })],
  ])('refuses bad input before it calls the broker: %s (case %#)', async (message, call) => {
    const { client, broker } = setUp();
    await expect(call(client)).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining(message),
    });
    expect(broker.requests).toEqual([]);
  });
});

describe('with the cache', () => {
  const { cases } = JSON.parse(
    readFileSync(new URL('../../deploy/clients/data-key-cache.json', import.meta.url), 'utf8'),
  );

  it.each(cases)('$name', async ({ steps }) => {
    const { client, broker, clock } = setUp({ maxUses: 4 }, { allowAesEnvelopeV3: true });
    const sealed = [];
    async function call(step, row) {
      const encryptionContext = step.rows ? { row: `${row}` } : step.encryptionContext;
      const input = { key: step.key ?? key, encryptionContext };
      const options = { waitForApproval: step.waitForApproval, context: { ticket: step.ticket } };
      if (step.call === 'seal') {
        sealed.push((await client.seal({ ...input, plaintext: 'x' }, options)).ciphertext);
        return;
      }
      const ciphertext = Buffer.from(sealed[step.value ?? 0]);
      if (step.envelopeVersion) ciphertext.write(`${step.envelopeVersion}`, 19);
      expect(text(await client.open({ ...input, ciphertext }, options))).toBe('x');
    }
    for (const step of steps) {
      broker.mode = step.broker ?? broker.mode;
      clock.now = step.monotonicMs ?? clock.now;
      clock.wall = step.wallMs ?? clock.wall;
      if (step.close) client.close();
      const outcome = (row) => call(step, row).catch((error) => error.reason ?? error);
      const errors = step.atOnce ? await times(step.times, outcome) : [];
      while (errors.length < step.times) errors.push(await outcome(errors.length));
      const requests = broker.requests.splice(0);
      expect(errors, JSON.stringify(step)).toEqual(Array(step.times).fill(step.error));
      expect(requests, JSON.stringify(step)).toHaveLength(step.requests);
      if ('shared' in step) expect(requests.filter(({ shared }) => shared)).toHaveLength(step.shared);
    }
  });

  it('uses each key `maxUses` times in each direction, also in a burst, and then wipes it', async () => {
    const { client, broker, seal, wiped } = setUp({ maxUses: 4 });
    const sealed = await times(10, (row) => seal({ plaintext: `${row}`, associatedData: `${row}` }));
    expect(broker.requests.map(({ shared }) => shared)).toEqual([true, true, true]);
    expect(wiped()).toEqual([true, true, false]);
    const opened = await times(10, (row) => client.open({ key, ...sealed[row], associatedData: `${row}` }));
    expect(opened.map(text).join('')).toBe('0123456789');
    expect(broker.requests).toHaveLength(6);
    await expect(client.open({ key, ...sealed[9], associatedData: '8' })).rejects.toThrow(
      'associated data is wrong',
    );
    client.close();
    expect(wiped()).not.toContain(false);
    await expect(seal()).rejects.toMatchObject({ reason: 'CLIENT_CLOSED' });
  });

  it('shares no key between keys, contexts or subjects', async () => {
    const { client, broker, seal, wiped } = setUp({});
    const { ciphertext } = await seal({ encryptionContext: { a: '1', b: '2' } });
    const subjects = [client.onBehalfOf('alice'), client.onBehalfOf('bob')];
    for (const [method, input] of [
      ['seal', { plaintext: 'x' }],
      ['open', { ciphertext }],
    ]) {
      const request = { key, encryptionContext: { b: '2', a: '1' }, ...input };
      await client[method](request);
      const before = broker.requests.length;
      for (const _ of [1, 2]) {
        await client[method]({ ...request, key: 'other' });
        await client[method]({ ...request, encryptionContext: { a: '1' } });
        await client[method](request, { context: { ticket: 'T-1' } });
        for (const subject of subjects) await subject[method](request);
      }
      expect(broker.requests.length - before).toBe(5);
    }
    expect(broker.requests).toHaveLength(12);
    subjects[0].close();
    expect(wiped().filter(Boolean)).toHaveLength(2);
    client.close();
    expect(wiped()).not.toContain(false);
  });

  it.each(['now', 'wall'])('drops a key at `maxAgeMs` by the clock `%s` alone', async (name) => {
    const { clock, seal, wiped } = setUp({});
    await seal();
    clock[name] = HOUR - 1;
    await seal();
    expect(wiped()).toEqual([false]);
    clock[name] = HOUR;
    await seal();
    expect(wiped()).toEqual([true, false]);
  });

  it('wipes an expired key even if no call follows', async () => {
    const { seal, wiped } = setUp({ maxAgeMs: 1 });
    await seal();
    await expect.poll(wiped, { timeout: 60_000 }).toEqual([true]);
  });

  it('counts the age from the request, so a late answer serves only its own call', async () => {
    const { broker, clock, seal } = setUp({});
    broker.before = () => new Promise(setImmediate).then(() => (clock.now += HOUR));
    await times(2, () => seal());
    expect(broker.requests.map(({ shared }) => shared)).toEqual([true, false]);
  });

  it('evicts the oldest key when it is full', async () => {
    const { seal, wiped } = setUp({});
    for (let row = 0; row <= MAX_CACHED_KEYS; row++) await seal({ encryptionContext: { row: `${row}` } });
    expect(wiped()).toEqual([true, ...Array(MAX_CACHED_KEYS).fill(false)]);
  });

  it('wipes a key at once if the broker did not mark it as cacheable', async () => {
    const { broker, seal, wiped } = setUp({});
    broker.mode = 'unmarked';
    await times(3, () => seal());
    await seal();
    expect(wiped()).toEqual([true, true, true, true]);
  });

  it("keeps no failure, and does not fail a call for another call's abort", async () => {
    const { broker, seal } = setUp({});
    const failures = ['POLICY_DENIED', 'CANCELLED'];
    broker.before = async () => {
      await new Promise(setImmediate);
      if (failures.length > 0) throw new LastmileError(failures.shift(), '', { performed: 'no' });
    };
    const outcomes = () =>
      times(3, () =>
        seal().then(
          () => 'ok',
          ({ reason }) => reason,
        ),
      );
    expect(await outcomes()).toEqual(Array(3).fill('POLICY_DENIED'));
    expect(await outcomes()).toEqual(['CANCELLED', 'ok', 'ok']);
    expect(broker.requests).toHaveLength(3);
    await expect(seal({}, { signal: AbortSignal.abort() })).rejects.toMatchObject({ reason: 'CANCELLED' });
  });

  it.each([{ waitForApproval: true }, { emergency: true }])(
    'neither reads nor fills it with %j',
    async (options) => {
      const { seal, wiped } = setUp({});
      for (const given of [options, {}, options]) await seal({}, given);
      expect(wiped()).toEqual([true, false, true]);
    },
  );

  it('seals nothing under a guess-limited key, and leaves each guess to the broker', async () => {
    const { client, broker, seal, wiped } = setUp({});
    broker.prefix = GUESS_LIMITED;
    await expect(seal()).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
    expect(wiped()).toEqual([true]);
    const ciphertext = Buffer.concat([GUESS_LIMITED, Buffer.alloc(16, 1)]);
    await times(2, () => client.open({ key, ciphertext }));
    expect(broker.requests.slice(1).map(({ chargesRetries }) => chargesRetries)).toEqual([true, true]);
  });
});

describe('the envelope version', () => {
  const versionOf = ({ ciphertext }) => Number(String.fromCharCode(ciphertext[19]));

  it('labels the keys of values and streams, also for a subject, and looks the key up once', async () => {
    const { client, broker, seal } = setUp();
    const sealed = [
      await seal({ associatedData: 'row 1' }),
      await client.onBehalfOf('alice').seal({ key, plaintext: 'x' }),
      { ciphertext: await buffer(client.sealStream({ key, plaintext: Readable.from(['x']) })) },
    ];
    expect([sealed.map(versionOf), broker.lookUps]).toEqual([[4, 4, 4], 1]);
    expect(broker.requests.map(({ associatedData }) => String(associatedData))).toEqual(
      Array(3).fill('lastmile-envelope-v4\0'),
    );
  });

  it('follows a key from RSA to AES and back, and never writes version 3 under AES', async () => {
    const { client, broker, seal, wiped } = setUp();
    for (const [prefix, version] of [
      [RSA, 3],
      [broker.prefix, 4],
      [RSA, 3],
    ]) {
      broker.prefix = prefix;
      const sealed = await seal();
      expect([versionOf(sealed), text(await client.open({ key, ...sealed }))]).toEqual([version, 'x']);
    }
    expect(wiped()).not.toContain(false);
  });

  it('seals nothing under a guess-limited key, and asks only once', async () => {
    const { broker, seal, wiped } = setUp({});
    broker.prefix = GUESS_LIMITED;
    await expect(seal()).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
    expect(wiped()).toEqual([true]);
  });
});
