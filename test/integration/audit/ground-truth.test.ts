// @module-tag slow

/** A seeded thief with a stolen SVID works among honest callers. Each report must find exactly what the thief received. */

import { createCipheriv, generateKeyPairSync, hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { verdictOf } from '../../../broker/client/verification.ts';
import { CKK } from '../../../hsm-adapters/pkcs11/cryptoki/constants.ts';
import {
  OPERATIONS as ALL_OPERATIONS,
  type Operation as AnyOperation,
  operationsReturning,
} from '../../../policy/operations.ts';
import { connectWithSvid } from '../../demos/incident/week.ts';
import { ALL_CLEAR, conclude, spread, withOneMissing } from '../../fakes/audit/spread-history.ts';
import { ParentCa, webProfile } from '../../fakes/certificates/parent-ca.ts';
import { SSH_REQUEST } from '../../fakes/certificates/ssh-request.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  BILLING,
  fingerprint,
  issueSvid,
  operator,
  PAYMENTS,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { placeForeign } from '../../fakes/instance/instance-tokens.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { randomFrom, SEED } from '../../fakes/runner/seed.ts';

/** A claim gives a thief no output. */
type Operation = Exclude<AnyOperation, 'claim-key'>;
const OPERATIONS = ALL_OPERATIONS.filter((name) => name !== 'claim-key');

const random = randomFrom(SEED);
const pick = <T>(items: readonly T[]) => items[Math.floor(random() * items.length)]!;
const message = Buffer.from('a message');
const SIGN = { key: 'payments/jwt', algorithm: 'ES256', message } as const;
const MAC = { key: 'payments/webhook', message };
const DATA = { key: 'payments/data' };
const LEGACY = { key: 'truth/legacy', raw: { version: 1 } };
const CONTEXTS = [{}, ...['acme', 'globex', 'Zoë'].map((customer) => ({ encryptionContext: { customer } }))];
const lifetimeSeconds = 3600;
const publicKey = generateKeyPairSync('ed25519').publicKey.export({ format: 'der', type: 'spki' });

/** `dataKey` identifies a data key that the caller saw in the clear. */
type Received = {
  log?: { leafIndex: number };
  dataKey?: string;
  signature?: Uint8Array;
  valid?: boolean;
  encryptionContext?: { customer: string };
};
const records = [];
const macs: Uint8Array[] = [Buffer.alloc(32)];
const stored = ({ ciphertext, log }, { encryptionContext }) => {
  records.push({ ciphertext, ...(encryptionContext && { encryptionContext }) });
  return { log, encryptionContext };
};

const PLAYS: Record<Operation, (client: LastmileClient) => Promise<Received>> = {
  sign: (client) => client.sign(SIGN),
  verify: (client) => client.verify({ ...SIGN, signature: Buffer.alloc(64, 1) }).catch(verdictOf),
  'sign-jwt': (client) => client.signJwt({ key: 'truth/jwt', claims: { sub: 'x' }, lifetimeSeconds }),
  'sign-certificate': (client) =>
    client.signCertificate({
      key: 'payments/ca',
      profile: 'web',
      publicKey,
      dnsNames: ['api.example'],
      lifetimeSeconds,
    }),
  'sign-dsse': (client) =>
    client.signDsse({ key: 'truth/dsse', payloadType: 'text/plain', payload: message }),
  'sign-ssh-certificate': (client) =>
    client.signSshCertificate({ ...SSH_REQUEST, key: 'truth/ssh', lifetimeSeconds }),
  encrypt: async (client, context = pick(CONTEXTS)) =>
    stored(await client.encrypt({ ...DATA, ...context, plaintext: message }), context),
  're-encrypt': async (client, record = pick(records)) =>
    stored(await client.reEncrypt({ ...DATA, ...record }), record),
  async decrypt(client, record = pick(records)) {
    const { plaintext, log } = await client.decrypt({ ...DATA, ...record });
    return { ...record, log, ...(!message.equals(plaintext) && { dataKey: hash('sha256', plaintext) }) };
  },
  'decrypt-raw'(client) {
    const iv = Buffer.alloc(12, played.length);
    // `placeForeign` fills a secret key with sevens.
    const gcm = createCipheriv('aes-256-gcm', Buffer.alloc(32, 7), iv);
    const ciphertext = Buffer.concat([iv, gcm.update(message), gcm.final(), gcm.getAuthTag()]);
    return client.decrypt({ ...LEGACY, ciphertext });
  },
  async 'generate-data-key'(client, context = pick(CONTEXTS)) {
    const { plaintext, wrapped, log } = await client.generateDataKey({ ...DATA, ...context });
    return { ...stored({ log, ciphertext: wrapped }, context), dataKey: hash('sha256', plaintext) };
  },
  mac: (client) => client.mac(MAC),
  'verify-mac': (client) => client.verifyMac({ ...MAC, mac: macs.reverse()[0]! }).catch(verdictOf),
  random: (client) => client.generateRandom(16),
};

let instance: RunningInstance;
let credential: string;
const played: (Received & { operation: Operation; caller: string; isThief: boolean; isEarly: boolean })[] =
  [];
let detectedAt: string;

async function run(line: string) {
  const { directory } = instance;
  const { code, out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
  expect(code, `${line}\n${out}${err}`).toBe(0);
  return Buffer.from(out, 'latin1').toString();
}
const data = async (line: string) => JSON.parse(await run(`${line} --json`));
const stolen = (operations: Iterable<string> = OPERATIONS) =>
  played.filter(({ isThief, log, operation }) => isThief && log && [...operations].includes(operation));
const leavesOf = (results: Received[]) => results.map(({ log }) => log!.leafIndex);

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) =>
      editYaml(
        { directory },
        (yaml) => {
          const rules = [
            { keys: [SIGN.key], operations: ['sign', 'verify'] },
            { keys: [DATA.key], operations: ['encrypt', 'decrypt', 're-encrypt', 'generate-data-key'] },
            { keys: [LEGACY.key], operations: ['decrypt-raw'] },
            { keys: [MAC.key], operations: ['mac', 'verify-mac'] },
            { keys: ['truth/jwt', 'truth/dsse'], operations: ['sign-jwt', 'sign-dsse'] },
            {
              keys: ['truth/ssh'],
              operations: ['sign-ssh-certificate'],
              ssh: { principals: ['deploy'], maxLifetime: '1h' },
            },
            { operations: ['random'] },
          ];
          yaml.set(
            'rules',
            rules.map((rule, i) => ({ id: `rule-${i}`, workloads: [PAYMENTS, BILLING], ...rule })),
          );
        },
        'policy.yaml',
      ),
  });
  for (const name of ['jwt', 'dsse', 'ssh'])
    await run(`keys create truth/${name} --purpose sign --algorithm ES256`);
  const token = { directory: instance.directory, token: 'a' };
  await placeForeign(token, { make: 'hmac', keyType: CKK.AES, ckaId: 'c0', bytes: 32 });
  await run(`keys import ${LEGACY.key} --as-is --token a --cka-id c0 --purpose encrypt --algorithm A256GCM`);
  using parent = await ParentCa.make();
  await using admin = await operator(instance);
  const issuer = await parent.certifyKey(
    (await admin.admin('GetKey', { key: 'payments/ca' })).versions[0]!.publicKeyPem,
  );
  const profile = { ...webProfile(issuer, ''), crl: undefined };
  await editYaml(
    instance,
    (yaml) => {
      const rule = { id: 'issuing', workloads: [PAYMENTS, BILLING], keys: ['payments/ca'] };
      const certificate = { profiles: [profile.id] };
      yaml.set('certificateProfiles', [profile]);
      yaml.addIn(['rules'], { ...rule, operations: ['sign-certificate'], certificate });
    },
    'policy.yaml',
  );
  await admin.admin('ReloadPolicy', {});
  await issueSvid(instance, 'stolen', { spiffeId: PAYMENTS });
  credential = fingerprint(instance, 'stolen');
  await using thief = await connectWithSvid(instance, 'stolen');
  await using owner = await workload(instance, 'payments');
  await using neighbour = await workload(instance, 'billing');
  await PLAYS['generate-data-key'](owner);
  macs.push((await owner.mac(MAC)).mac);

  async function play(isEarly: boolean) {
    const callers = [thief, owner, neighbour];
    const turns = OPERATIONS.flatMap((operation) =>
      [...callers, pick(callers), pick(callers)].map((client) => ({ operation, client, order: random() })),
    );
    for (const { operation, client } of turns.sort((a, b) => a.order - b.order))
      played.push({
        ...(await PLAYS[operation](client)),
        operation,
        caller: client === neighbour ? BILLING : PAYMENTS,
        isThief: client === thief,
        isEarly,
      });
  }
  await play(true);
  const boundary = Date.now() + 1;
  detectedAt = new Date(boundary).toISOString();
  do await refusal(thief.sign({ ...SIGN, key: 'billing/invoices' }));
  while (Date.now() < boundary);
  await run(`keys prepare ${DATA.key} --reason planned`);
  await run(`keys activate ${DATA.key}@2 --reason planned`);
  await play(false);
  await refusal(thief.decrypt({ ...DATA, ...pick(records), encryptionContext: { customer: 'guess' } }));
  await run(`freeze credential ${credential} --reason INC-1`);
  await refusal(thief.sign(SIGN));
});
afterAll(() => instance?.stop());

function truth(limit: number) {
  const results = (operations: Iterable<string>) => {
    const leaves = leavesOf(stolen(operations)).reverse();
    return { count: leaves.length, listed: leaves.slice(0, limit).map((leaf) => ({ leaf })) };
  };
  const disclosures = stolen(operationsReturning('plaintext', 'data-key'));
  const customers = disclosures.flatMap(({ encryptionContext }) => encryptionContext?.customer ?? []);
  const pairs = [...Map.groupBy(customers, String)].map(([value, { length }]) =>
    expect.objectContaining({ name: 'customer', value, count: length }),
  );
  return {
    gaps: [],
    // The guessed context reached the token, which rejected it.
    uses: stolen().length + 1,
    encryptionContexts: {
      disclosed: { count: pairs.length, ...(limit > 1 && { listed: expect.arrayContaining(pairs) }) },
      claimed: { listed: [{ value: 'guess', count: 1 }] },
      without: disclosures.length - customers.length,
    },
    signed: results(operationsReturning('signature')),
    decrypted: results(operationsReturning('plaintext')),
    encrypted: results(operationsReturning('ciphertext')),
    maced: results(operationsReturning('mac')),
    jwts: results(['sign-jwt']),
    certificates: results(['sign-certificate']),
    sshCertificates: results(['sign-ssh-certificate']),
    dataKeys: {
      count: new Set(stolen().flatMap(({ dataKey }) => dataKey ?? [])).size,
      untraced: stolen(['decrypt-raw']).length,
    },
    unknown: { count: 1 },
    rejected: { count: 1 },
  };
}

it('audits every operation but verify, which uses only the public key', () => {
  expect(OPERATIONS.filter((operation) => stolen([operation]).length === 0)).toEqual(['verify']);
});

it.each([1, 1000])(
  '`audit impact --limit %i` finds every successful key use made with a stolen SVID, and no others',
  async (limit) => {
    const report = await data(
      `audit impact --credential ${credential} --limit ${limit} --entries found-${limit}`,
    );
    expect(report).toMatchObject(truth(limit));
    const lines = readFileSync(join(instance.directory, `found-${limit}`), 'utf8')
      .trim()
      .split('\n');
    const allowed = lines
      .map((line) => JSON.parse(line))
      .filter(({ decision, reason }) => decision === 'allow' && !reason);
    expect(allowed.map(({ leaf }) => leaf)).toEqual(leavesOf(stolen()));
  },
);

it("`incident report` counts a stolen SVID's key uses before and after detection, and opens with the totals", async () => {
  expect(await data(`incident report INC-1 --detected-at ${detectedAt}`)).toMatchObject({
    impact: [truth(10)],
    usesBefore: stolen().filter(({ isEarly }) => isEarly).length,
  });
  const document = await run('incident report INC-1');
  for (const { encryptionContext } of stolen(['decrypt', 'generate-data-key']))
    expect(document).toContain(encryptionContext?.customer ?? 'without an encryption context');
  const [lead] = document.split('Time to freeze');
  for (const text of [
    `${stolen().length + 1} key uses`,
    `${stolen(operationsReturning('plaintext')).length} decryptions`,
    PAYMENTS,
    'Not contained',
  ])
    expect(lead).toContain(text);
  expect(lead).not.toContain(BILLING);
});

it('concludes the same from one log as from three, and gives no all-clear if a log or archive is missing', async () => {
  const { entries } = await data('audit query --kind key-use --kind freeze --oldest-first --limit 1000');
  const history = entries.map(({ entry }) => entry);
  const suspect = { kind: 'credential', name: credential } as const;
  await using one = await spread(history, ['a'], () => 0);
  await using three = await spread(history, ['a', 'b', 'c'], () => pick([0, 1, 2]));
  const { conclusions, merged } = await conclude(three.logs, suspect, 1000, three.now);
  expect(conclusions).toEqual((await conclude(one.logs, suspect, 1000, one.now)).conclusions);
  const { gaps, uses, encryptionContexts, dataKeys } = truth(1000);
  expect(merged).toMatchObject({ gaps, uses, encryptionContexts, dataKeys });
  for (const logs of await withOneMissing(three.logs)) {
    const partial = await conclude(logs, suspect, 1, three.now);
    expect(partial.merged.search.extent).toBe('incomplete');
    expect(partial.text).not.toMatch(ALL_CLEAR);
  }
});

it("`audit query` counts a stolen SVID's requests by operation, and shows the result of each MAC verification", async () => {
  const { groups } = await data(`audit query --credential ${credential} --users --count-by operation`);
  for (const operation of OPERATIONS)
    expect(groups.find((row) => row.operation === operation)?.count ?? 0, operation).toBe(
      stolen([operation]).length + Number(operation === 'decrypt'),
    );
  const { entries } = await data('audit query --operation verify-mac --oldest-first');
  expect(entries.map(({ entry }) => entry.detail.valid)).toEqual(
    played.filter(({ operation }) => operation === 'verify-mac').map(({ valid }) => valid),
  );
});

it("`audit report`, `keys dossier` and `keys uses` count a stolen SVID's requests under the impersonated workload", async () => {
  const { workloads, refused } = await data('audit report --since 1h');
  const { users } = await data(`keys dossier ${SIGN.key}`);
  const uses = await run(`keys uses ${SIGN.key}@1`);
  // The owner made a data key and a MAC before the first round. The thief's wrong guess is a refusal.
  expect(refused).toContainEqual(expect.objectContaining({ reason: 'CIPHERTEXT_REJECTED', count: 1 }));
  for (const [name, extra] of [
    [PAYMENTS, 2],
    [BILLING, 0],
  ]) {
    const own = played.filter(({ caller, log }) => caller === name && log);
    const count = own.filter(({ operation }) => operation === 'sign').length;
    expect(workloads).toContainEqual({ name, count: own.length + extra });
    expect(users.filter((row) => row.workload === name)).toMatchObject([{ operation: 'sign', count }]);
    expect(uses).toMatch(new RegExp(`${name} +sign +${count} `));
  }
});

it('`audit find` attributes a signature to the stolen SVID only if that SVID requested it', async () => {
  for (const { signature, isThief } of played.filter(({ operation }) => operation === 'sign')) {
    writeFileSync(join(instance.directory, 'signature'), signature!);
    expect((await run('audit find --signature signature --json')).includes(credential)).toBe(isThief);
  }
});

it.each([
  ['truth/ssh', 'TrustedUserCAKeys'],
  ['truth/jwt', 'JWKS'],
  ['truth/dsse', 'attestations'],
  ['payments/ca', 'parent CA'],
  [SIGN.key, 'every verifier'],
  [MAC.key, 'copy of the secret'],
  [DATA.key, 'old copy of the data'],
])(
  '`incident report` lists withdrawing trust in the compromised key %s as an outstanding step',
  async (key, who) => {
    await run(`keys compromise ${key}@1 --reason INC-1,theft:${key}`);
    for (const reference of ['INC-1', `theft:${key}`]) {
      const { open } = await data(`incident report ${reference}`);
      expect(open.filter((step) => step.includes(who))).toEqual([expect.stringContaining(`${key}@1`)]);
    }
  },
);
