import { expect, it } from 'vitest';
import { escrowRequest, joinRecord, recoverRequest } from './escrow.ts';

const input = { key: 'app/recovery', passcode: '1234', secret: 'a secret' };
const SALT = Buffer.alloc(16);

it('derives different associated data from the same passcode for each record', async () => {
  const first = await escrowRequest(input);
  const second = await escrowRequest(input);
  expect(first.request.associatedData).not.toEqual(second.request.associatedData);
});

it('rejects an empty passcode', async () => {
  await expect(escrowRequest({ ...input, passcode: '' })).rejects.toThrow('`passcode` is empty');
});

it.each(['LMc\0\0\0\x01', 'XYZ\0\0\0\x03'])(
  'neither stores nor recovers a ciphertext without a guess limit: %j',
  async (header) => {
    const ciphertext = Buffer.from(header);
    expect(() => joinRecord(SALT, ciphertext)).toThrow('does not limit guesses');
    await expect(recoverRequest({ ...input, record: Buffer.concat([SALT, ciphertext]) })).rejects.toThrow(
      'not a result of `escrow`',
    );
  },
);
