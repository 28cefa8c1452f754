// @module-tag heavy

import { hash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { AuditLogFixture } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import {
  ciphertextOf,
  decryption,
  envelopeOf,
  recordsOf,
  rewrap,
  sealing,
} from '../../../../test/fakes/audit/ciphertext-entries.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';

const THIEF = 'spiffe://example.org/thief';
const c = ciphertextOf;
const rsa = (name) => ciphertextOf(name, 'RSA-OAEP-256');
const blockOf = (ciphertext) => ciphertext.subarray(-256);
const RAW = Buffer.concat([hash('sha256', 'raw', 'buffer'), hash('sha256', 'record', 'buffer')]);
const BULK = 5000;
const bulk = Array.from({ length: BULK }, (_, i) => i);
let cli: CommandLine;
let midway: string;

beforeAll(async () => {
  cli = await CommandLine.start();
  mkdirSync(cli.path('log'));
  const fixture = new AuditLogFixture();
  const log = await fixture.open({ storage: new FileStorage(cli.path('log')) });
  const step = async (...drafts) => {
    const appended = await Promise.all(drafts.map((draft) => log.append(draft)));
    await fixture.clock.advance(1000);
    return appended[0].leafIndex;
  };
  const discard = (ciphertext) => rewrap('shop', ciphertext, undefined, { detail: { discarded: true } });

  await step(
    ...['read', 'unread', 'retried', 'refused', 'old', 'early'].map((name) => sealing('shop', c(name))),
  );
  await step(sealing('shop', c('shared'), { detail: { shared: true } }));
  await step(decryption('thief', c('read')), decryption('shop', c('early')));
  midway = new Date(fixture.clock.now()).toISOString();
  await step(rewrap('job', c('read'), c('read 2')));
  await step(rewrap('job', c('read 2'), c('read 3')));
  await step(rewrap('job', c('shared'), c('shared a')), rewrap('job', c('shared'), c('shared b')));
  await step(decryption('thief', c('shared b')));
  const repeats = await step(decryption('shop', c('retried'), { request: 'id', credential: 'a'.repeat(64) }));
  const retry = { request: 'id', repeats, credential: 'b'.repeat(64), performed: 'no' };
  await step(decryption('shop', undefined, retry));
  await step(decryption('thief', c('refused'), { performed: 'unknown', reason: 'CIPHERTEXT_REJECTED' }));
  await step(decryption('other', undefined, { decision: 'deny', performed: 'no', reason: 'POLICY_DENIED' }));

  // Two rows with one data key get new ones, and their requests interleave.
  await step(sealing('shop', c('before')));
  await step(decryption('shop', c('old')));
  await step(sealing('shop', c('new a')), sealing('job', c('beside')));
  await step(decryption('shop', c('old')));
  await step(discard(c('old')));
  await step(sealing('shop', c('new b')));
  await step(discard(c('old')));
  await step(sealing('shop', c('after')));

  await step(decryption('thief', RAW, { operation: 'decrypt-raw' }));
  await step(rewrap('job', RAW, c('imported'), { inputs: { rawCiphertext: true } }));
  const ofRsa = { algorithm: 'RSA-OAEP-256' };
  await step(sealing('shop', rsa('block'), ofRsa), sealing('shop', rsa('moved'), ofRsa));
  await step(rewrap('job', rsa('moved'), rsa('moved 2'), ofRsa));
  await step(decryption('thief', blockOf(rsa('block')), { ...ofRsa, operation: 'decrypt-raw' }));
  // The thief migrates the block of an earlier copy as if it were raw, and opens the result.
  const ofOtherKey = { ...ofRsa, key: 'shop/other' };
  await step(sealing('shop', rsa('taken'), ofOtherKey));
  await step(rewrap('job', rsa('taken'), rsa('taken 2'), ofOtherKey));
  const migration = { ...ofOtherKey, inputs: { rawCiphertext: true } };
  await step(rewrap('thief', blockOf(rsa('taken')), rsa('loot'), migration));
  await step(decryption('thief', rsa('loot'), ofOtherKey));
  await step(sealing('shop', rsa('later'), ofRsa));
  await step(rewrap('job', rsa('later'), rsa('later 2'), ofRsa));

  await step(...bulk.map((i) => sealing('shop', c(`bulk ${i}`))));
  await step(...bulk.filter((i) => i % 100 === 99).map((i) => decryption('thief', c(`bulk ${i}`))));
  await step(...bulk.map((i) => rewrap('job', c(`bulk ${i}`), c(`bulk ${i} 2`))));
  await log.close();
}, 120_000);
afterAll(() => cli.stop());

function find(content, ...more) {
  writeFileSync(cli.path('rows'), content);
  return cli.run(['audit', 'find', '--directory', 'log', '--index', 'index', '--file', 'rows', ...more]);
}

async function readsOf(content, ...more) {
  const { out, err } = await find(content, '--json', ...more);
  expect(out, err).not.toBe('');
  return JSON.parse(out).findings.map(({ reads }) => reads);
}

const verdictsOf = async (content, ...more) =>
  (await readsOf(content, ...more)).map(({ verdict }) => verdict);
const row = (name) => envelopeOf(c(name));

describe('the forms of a stored value', () => {
  const envelope = row('read 3');
  const base64 = envelope.toBase64();
  const length = Buffer.from([0, 0, 0, c('read').length]);
  const record = (ciphertext) => `${JSON.stringify({ id: 1, ciphertext })}\n`;
  const TEXTS = {
    base64,
    base64url: envelope.toString('base64url'),
    'wrapped base64': base64.replace(/.{76}/g, '$&\n'),
    hex: envelope.toHex(),
    bytea: `\\x${envelope.toHex()}`,
    '0x': `0x${envelope.toHex().toUpperCase()}`,
    "X''": `X'${envelope.toHex().toUpperCase()}'`,
    MySQL: `base64:type252:${base64}`,
    Transit: `vault:v3:${c('read 3').toBase64()}`,
  };

  it.each([
    ...[1, 2, 3, 4].map((version) => [`envelope version ${version}`, envelopeOf(c('read 3'), version)]),
    ['a direct ciphertext', c('read 2')],
    ["Tink's envelope", Buffer.concat([length, c('read'), Buffer.alloc(40, 1)])],
    [
      'a large envelope in base64',
      Buffer.concat([envelope, Buffer.alloc(3 << 20)])
        .toBase64()
        .replace(/.{76}/g, '$&\n'),
    ],
    ['UTF-16', Buffer.from(`\ufeff${record(base64)}`, 'utf16le')],
    ['a JSON array', `[${record(base64).trim()}]`],
    ...Object.entries(TEXTS).flatMap(([name, text]) => [
      [name, `${text}\r\n`],
      [`a record with ${name}`, record(text)],
    ]),
  ])('%s leads to the read before its rewraps', async (_, content) => {
    const { code, out } = await find(content, '--operation', 'decrypt');
    expect([code, out.split('\n')[0]]).toEqual([0, expect.stringContaining(`OPENED once, by ${THIEF}.`)]);
  });

  it('answers for each value of a list, wrapped or not', async () => {
    const values = ['unread', 'read', 'after'].map((name) => row(name).toBase64());
    for (const list of [values, values.map((text) => text.replace(/.{64}/g, '$&\n'))])
      expect(await verdictsOf(list.join('\n'))).toEqual(['not-opened', 'opened', 'not-opened']);
  });

  it('takes no value without a leading header for the rest of a wrapped one', async () => {
    const wrapped = row('unread').toHex().replace(/.{64}/g, '$&\n');
    expect(await verdictsOf(`${wrapped}\n${RAW.toHex()}`)).toEqual(['not-opened', 'inconclusive']);
  });

  it('reads records from standard input, and keeps large ids exact', async () => {
    const stdin = `{"id":9007199254740993,"ciphertext":"${base64}"}\n{"id":2,"ciphertext":null}\n`;
    const { out } = await cli.run('audit find --directory log --index index --file - --json'.split(' '), {
      stdin,
    });
    expect(JSON.parse(out)).toMatchObject({
      findings: [{ id: '9007199254740993', verdict: 'opened', entries: [{ subject: THIEF }] }],
      omissions: [{ count: 1 }],
    });
  });

  it('finds a raw record by its columns, its file or its digest', async () => {
    const [iv, ciphertext, tag] = [RAW.subarray(0, 12), RAW.subarray(12, -16), RAW.subarray(-16)].map((one) =>
      one.toHex(),
    );
    expect(await verdictsOf(JSON.stringify({ id: 1, iv, ciphertext, tag }))).toEqual(['opened']);
    expect(await verdictsOf(RAW, '--digest', hash('sha256', RAW), '--operation', 'decrypt')).toEqual([
      'opened',
      'opened',
    ]);
  });

  it.each([
    ['a damaged record', `${record(TEXTS.hex)}{"id":2,"ciphertext":"bGFz`, 'line 2: invalid record'],
    ['a record of other text', record(TEXTS.hex) + record('not one!'), 'not a ciphertext'],
    ['CSV', `id,card\n1,${base64}\n`, 'among other text'],
    ['indented JSON', JSON.stringify({ id: 1, ciphertext: base64 }, null, 2), 'among other text'],
    ['a long log', '{"ciphertext":1}\n'.repeat(1000) + record(base64), 'no ciphertext could be read'],
    ['only NULL', record(null), 'is NULL'],
  ])('does not clear %s', async (_, content, why) => {
    for (const more of [[], ['--operation', 'decrypt']]) {
      const { code, out, err } = await find(content, ...more);
      expect([code, (out + err).replaceAll(/\s+/g, ' ')]).toEqual([5, expect.stringContaining(why)]);
      expect(out).not.toContain('NOT FOUND');
    }
  });
});

it('follows an old backup forward, and one row to the others with its data key', async () => {
  const rows = recordsOf(
    envelopeOf(c('shared'), 4, 'a'),
    envelopeOf(c('shared a'), 4, 'a'),
    envelopeOf(c('shared b'), 4, 'b'),
  );
  const shared = { verdict: 'opened', sharedWith: 1, caveats: ['shared-data-key', 'cache', 'sealer'] };
  expect(await readsOf(rows)).toMatchObject([shared, shared, shared]);
  expect((await find(rows)).out).toMatch(
    /^Conclusion: Of 3 values: 3 opened.*values: +3\n +requests: +1\n.*one read opens/s,
  );
  expect(await readsOf(row('shared a'))).toMatchObject([{ ...shared, sharedWith: 0 }]);
});

it('counts a retry from the response cache as a read by its own credential', async () => {
  expect(await readsOf(row('retried'), '--credential', 'b'.repeat(64))).toMatchObject([
    { verdict: 'opened', readers: [{ credential: 'b'.repeat(64), count: 1 }] },
  ]);
});

it('shows refused and denied requests apart from reads', async () => {
  const { code, out } = await find(row('refused'), '--operation', 'decrypt');
  expect(code).toBe(4);
  expect(out).toMatch(
    /^rows: not opened.*Refused.*thief.*CIPHERTEXT_REJECTED.*Denied.*other.*POLICY_DENIED/s,
  );
  expect(out).not.toContain('Opened by');
});

it('applies filters to the reads, but not to the rewraps that lead to them', async () => {
  expect(await verdictsOf(row('read 3'), '--workload', THIEF)).toEqual(['opened']);
  const { code, out } = await find(
    row('read 3'),
    '--operation',
    'decrypt',
    '--workload',
    'spiffe://example.org/job',
  );
  expect([code, out]).toEqual([4, expect.stringMatching(/not opened.*match\s+the\s+filters/s)]);
  expect((await find(row('read 3'), '--workload', THIEF)).out).not.toContain('NOT FOUND');
});

it('does not clear a value whose data key a cache may have kept from before --since', async () => {
  const rows = recordsOf(row('early'), envelopeOf(c('early'), 2), row('unread'));
  expect(await readsOf(rows, '--since', midway)).toMatchObject([
    { verdict: 'inconclusive', doubts: ['opened-earlier'] },
    { verdict: 'not-opened' },
    { verdict: 'not-opened' },
  ]);
});

it.each([
  ['new a', 'inconclusive', ['new-data-key']],
  ['new b', 'inconclusive', ['new-data-key']],
  ['old', 'inconclusive', ['replaced']],
  ['imported', 'opened', ['imported']],
  ['foreign', 'inconclusive', ['no-origin']],
  ['before', 'not-opened', []],
  ['beside', 'not-opened', []],
  ['after', 'not-opened', []],
])('says whether the history of the value "%s" can be followed', async (name, verdict, doubts) => {
  const rows = recordsOf(row(name));
  expect(await readsOf(rows, '--workload', THIEF)).toMatchObject([{ verdict, doubts }]);
  expect((await find(rows, '--workload', THIEF)).code).toBe(doubts.length > 0 ? 5 : 4);
});

it('finds a raw decryption of an RSA block, and doubts a copy whose block it cannot know', async () => {
  expect(await readsOf(recordsOf(envelopeOf(rsa('block'), 3), envelopeOf(rsa('moved 2'), 3)))).toMatchObject([
    { verdict: 'opened' },
    { verdict: 'inconclusive', doubts: ['raw-rsa'] },
  ]);
});

it('doubts an RSA ciphertext of which it has only the digest', async () => {
  const digest = hash('sha256', rsa('block'));
  expect(await readsOf(row('unread'), '--digest', digest, '--operation', 'decrypt')).toMatchObject([
    { verdict: 'inconclusive', doubts: ['raw-rsa'] },
    { verdict: 'not-opened' },
  ]);
});

it('doubts an RSA value after a raw migration with its key, but not after an earlier raw read', async () => {
  const { verdict, doubts } = (await readsOf(envelopeOf(rsa('taken 2'), 3)))[0];
  expect([verdict, doubts]).toEqual(['inconclusive', ['raw-rsa']]);
  expect(await verdictsOf(envelopeOf(rsa('later 2'), 3))).toEqual(['not-opened']);
});

it.each([
  ['records', recordsOf(row('read'))],
  ['base64', row('read').toBase64()],
  ['base64 with other content', Buffer.concat([row('read'), Buffer.from('evil')]).toBase64()],
  ['an envelope with other content', Buffer.concat([row('read'), Buffer.from('evil')])],
])('passes no release check for an opened value in %s', async (_, content) => {
  for (const more of [[], ['--key', 'shop/cards'], ['--json']]) {
    const { code, err } = await find(content, ...more);
    expect([code, err.replaceAll(/\s+/g, ' ')]).toEqual([5, expect.stringContaining('--operation decrypt')]);
  }
  expect((await find(content, '--operation', 'sign')).code).not.toBe(0);
});

it('keeps the verdict and exit code that say who produced a binary ciphertext', async () => {
  const answer = async (...args) => {
    const { code, out } = await find(...args, '--json');
    const [{ verdict, reads }] = JSON.parse(out).findings;
    return [code, verdict, reads.verdict];
  };
  expect(await answer(c('read'))).toEqual([0, 'made', 'opened']);
  expect(await answer(row('read'))).toEqual([5, 'data-key-only', 'opened']);
  expect(await answer(c('read'), '--workload', THIEF)).toEqual([4, 'not-found', 'opened']);
});

it.each([
  [
    'a gap after it was sealed',
    { losses: [{ leaf: 1, since: '', until: '2999-01-01T00:00:00.000Z' }] },
    {},
    5,
  ],
  [
    'a gap before it was sealed',
    { losses: [{ leaf: 1, since: '', until: '2001-01-01T00:00:00.000Z' }] },
    {},
    4,
  ],
  [
    'an accepted gap',
    {
      losses: [{ leaf: 1, since: '', until: '2999-01-01T00:00:00.000Z' }],
      acceptedGaps: [
        {
          origin: 'a',
          since: '',
          until: '2999-01-01T00:00:00.000Z',
          by: 'olga',
          at: '2026-01-01T00:00:00.000Z',
          leaf: 2,
          reason: 'lost',
        },
      ],
    },
    {},
    5,
  ],
  ['a scoped role', {}, { scoped: true }, 5],
  ['an unread broker', {}, { otherOrigins: ['example.org/b'] }, 5],
])('says "not opened" only from a complete search: %s', async (_, start, coverage, code) => {
  const [entry] = JSON.parse((await find(row('unread'), '--json')).out).findings[0].entries;
  cli.broker.answers.set('Query', ({ filter }) => {
    const isWanted = /generate-data-key/.test(JSON.stringify(filter));
    const entries = isWanted ? [{ leafIndex: entry.leaf, entry: Buffer.from(JSON.stringify(entry)) }] : [];
    return { origin: 'a', start: { origin: 'a', ...start }, total: entries.length, entries, ...coverage };
  });
  expect(await cli.run('audit find --file rows --operation decrypt'.split(' '))).toMatchObject({
    code,
    out: expect.stringMatching(code === 4 ? /^rows: not opened/ : /^rows: INCONCLUSIVE/),
  });
});

it('gives a CSV row for each of more values than one query takes', async () => {
  const records = recordsOf(...bulk.map((i) => row(`bulk ${i} 2`)));
  const { code, out } = await find(records, '--operation', 'decrypt', '--format', 'csv');
  const [head, ...lines] = out.trimEnd().split('\r\n');
  expect([code, head]).toEqual([0, expect.stringMatching(/^verdict,name,id,request,workload,/)]);
  expect(lines.map((line) => line.split(',')[0])).toEqual(
    bulk.map((i) => (i % 100 === 99 ? 'opened' : 'not-opened')),
  );
  expect(lines[99]).toContain(`,99,read,${THIEF},`);
});
