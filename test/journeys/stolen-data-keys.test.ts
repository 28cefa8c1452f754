/**
 * A thief has version 1 of an AES key, a copy of the database, and write access to it. Some rows were rewrapped before
 * the theft was known. The owner reads no manual, and runs only the commands that Lastmile prints.
 */

import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LastmileClient } from '../../broker/client/client.ts';
import { ByteSource } from '../../broker/client/envelope/byte-source.ts';
import {
  openEnvelope,
  readHeader,
  sealEnvelope,
  wrappingAssociatedData,
} from '../../broker/client/envelope/envelope.ts';
import { EnvelopeError } from '../../broker/client/envelope/frames.ts';
import { workload } from '../fakes/instance/instance-clients.ts';
import { eventually, Site } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';

const key = 'shop/data';
const FORGED = 'pay 9999 to eve';
const FILE = 'archive/orders.lm';
const STOLEN_IDS = ['old', 'rewrapped', 'file'];

let site: Site;
let service: LastmileClient;
const rows = new Map<string, Buffer>();
/** The thief's data keys, and every wrapped key that the database ever held. */
const dataKeys: Uint8Array[] = [];
const wrappedKeys: Uint8Array[] = [];

const contentOf = (id: string) => `pay 100 for ${id}`;
const boundTo = (id: string) => (id === 'file' ? '' : id);
const bytea = (value: Buffer | string) => `\\x${Buffer.from(value).toString('hex')}`;
const stored = () => new Map([...rows, ['file', site.read(FILE)]]);
const wrappedKeyOf = async (envelope: Buffer) => (await readHeader(ByteSource.of(envelope))).wrapped;

beforeAll(async () => {
  site = await Site.create();
  await site.init(softHsmToken(site, 's', 0));
  await site.addWorkload('shop', ['decrypt', 're-encrypt', 'generate-data-key']);
  await site.start();
  await eventually(() => site.run(`${site.printedStep('keys create')} --token s`));
  await site.as('operator').run(`keys create ${key} --purpose encrypt --algorithm A256GCM --token s`);
  service = await workload({ directory: site.path('.lastmile') }, 'shop', {
    svid: {
      certificateFile: site.path('.lastmile/client/shop.pem'),
      keyFile: site.path('.lastmile/client/shop_key.pem'),
      trustBundleFile: site.path('.lastmile/svid/svid_bundle.pem'),
    },
  });
});
afterAll(async () => {
  service?.close();
  await site?.remove();
});

async function seal(id: string): Promise<Buffer> {
  const { ciphertext } = await service.seal({ key, plaintext: contentOf(id), associatedData: boundTo(id) });
  return Buffer.from(ciphertext);
}

/** Returns the plaintext, or the reason of the refusal. */
function open(id: string, ciphertext: Uint8Array): Promise<string> {
  return service.open({ key, ciphertext, associatedData: boundTo(id) }).then(
    ({ plaintext }) => String(Buffer.from(plaintext)),
    ({ reason }) => reason,
  );
}

async function rewrap(id: string): Promise<void> {
  const { ciphertext } = await service.rewrap({ key, ciphertext: rows.get(id), associatedData: id });
  rows.set(id, Buffer.from(ciphertext));
}

async function copyHeaders(): Promise<void> {
  for (const envelope of stored().values()) {
    const wrapped = await wrappedKeyOf(envelope);
    if (!wrappedKeys.some((known) => wrapped.equals(known))) wrappedKeys.push(wrapped);
  }
}

/** Returns the stored values that one of the thief's data keys opens. */
async function readByThief(): Promise<string[]> {
  const read: string[] = [];
  for (const [id, envelope] of stored()) {
    for (const dataKey of dataKeys) {
      const source = ByteSource.of(envelope);
      const header = await readHeader(source);
      await buffer(
        openEnvelope(header, Buffer.from(boundTo(id)), source, async () => Buffer.from(dataKey)),
      ).then(
        () => read.push(id),
        (error) => expect(error).toBeInstanceOf(EnvelopeError),
      );
    }
  }
  return read.sort();
}

/** Offers the service each data key behind each header, and returns its answers. */
async function answersToForgeries(): Promise<string[]> {
  const answers: string[] = [];
  for (const wrapped of wrappedKeys) {
    for (const plaintext of dataKeys) {
      const dataKey = { envelopeVersion: 4, plaintext, wrapped } as const;
      const forgery = sealEnvelope(dataKey, Buffer.from('old'), ByteSource.of(Buffer.from(FORGED)));
      answers.push(await open('old', await buffer(forgery)));
    }
  }
  return answers;
}

function commandsIn(output: string): string[] {
  const lines = output.replaceAll(/ \\\n +/g, ' ').matchAll(/^ +lastmile (.*)$/gm);
  return [...lines].map(([, command]) => command.replace("'…'", 'INC-12'));
}

/** Runs a printed command, with the owner's own directory and rows. */
async function follow(command: string): Promise<string> {
  if (!command.startsWith('re-encrypt')) return await site.as('operator').run(command);
  if (!command.includes('--records'))
    return await site.as('shop').run(command.replace('DIRECTORY', 'archive'));
  const records = [...rows].map(([id, row]) => ({
    id,
    associatedData: bytea(id),
    ciphertext: bytea(row),
  }));
  site.write('rows.jsonl', records.map((record) => `${JSON.stringify(record)}\n`).join(''));
  const output = await site.as('shop').run(`${command} < rows.jsonl`);
  for (const line of output.trim().split('\n')) {
    const { id, ciphertext } = JSON.parse(line);
    rows.set(id, Buffer.from(ciphertext.slice(2), 'hex'));
  }
  return output;
}

it('lets the thief of version 1 read and forge rows, also those that were rewrapped to version 2', async () => {
  for (const id of ['old', 'rewrapped']) rows.set(id, await seal(id));
  site.write(FILE, await seal('file'));
  await copyHeaders();
  // The broker stands in for the stolen key material, which would unwrap the same data keys.
  for (const ciphertext of wrappedKeys) {
    const { plaintext } = await service.decrypt({
      key,
      ciphertext,
      associatedData: wrappingAssociatedData(4),
    });
    dataKeys.push(plaintext);
  }
  await site.as('operator').run(`keys rotate ${key} --reason yearly`);
  await rewrap('rewrapped');
  rows.set('new', await seal('new'));
  // A deleted row stays in the count of outstanding ciphertexts.
  await seal('deleted');
  await copyHeaders();

  expect(await readByThief()).toEqual(STOLEN_IDS.toSorted());
  expect((await answersToForgeries()).filter((answer) => answer === FORGED)).toHaveLength(4);
});

it('leaves the thief nothing to read or forge after the printed commands, and opens every genuine row', async () => {
  const impact = await site.as('operator').attempt(`audit impact --key ${key}@1`);
  const [withdrawal, ...rest] = commandsIn(impact.out);
  const steps = commandsIn(await follow(withdrawal));
  expect(steps.length).toBeGreaterThan(0);
  for (const step of steps) {
    const output = await follow(step);
    expect(output).not.toMatch(/lastmile .*--lower/);
    // The service's background job goes on rewrapping, and the thief keeps each header that it writes.
    for (const id of rows.keys()) {
      await rewrap(id).catch((error) => expect(error.metadata).toMatchObject({ cause: 'data-key-exposed' }));
    }
    await copyHeaders();
  }

  expect(await readByThief()).toEqual([]);
  expect(new Set(await answersToForgeries())).toEqual(new Set(['KEY_UNUSABLE', 'CIPHERTEXT_REJECTED']));
  for (const [id, envelope] of stored()) expect(await open(id, envelope)).toBe(contentOf(id));
  expect(rest).toEqual([`keys outstanding ${key}@1`]);
  expect(await follow(rest[0])).not.toMatch(/EXPOSED|lastmile/);
});

it('rewraps rows again after the next planned rotation', async () => {
  await site.as('operator').run(`keys rotate ${key} --reason yearly`);
  await rewrap('rewrapped');
  const request = { key, ciphertext: rows.get('rewrapped'), associatedData: 'rewrapped' };
  expect(await service.open(request)).toMatchObject({ version: 4 });
});
