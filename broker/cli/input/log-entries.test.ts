import { expect, it } from 'vitest';
import { LastmileError } from '../../client/transport/errors.ts';
import { logFromBroker } from './log-entries.ts';

const FILE = 'tile/entries/000.zst';

function read(message, metadata = {}) {
  const error = new LastmileError('AUDIT_INCONSISTENT', message, { performed: 'no', metadata });
  return logFromBroker({ audit: () => Promise.reject(error) }).read('tile/entries/000');
}

it("tells an unreadable file from an absent one by the broker's field", async () => {
  const unreadable = { name: 'UnreadableError', message: `${FILE} is unreadable` };
  await expect(read('other words', { unreadable: FILE })).rejects.toMatchObject(unreadable);
  expect(await read(`${FILE} is unreadable`)).toBeUndefined();
});
