import { expect, it } from 'vitest';
import { KeyLocation } from './connection.ts';

it("searches on a request's own session if the search that it shared fails", async () => {
  const search = async (session) => {
    if (session === 'stale') throw new Error('CKR_SESSION_HANDLE_INVALID');
    return 'new handle';
  };
  const location = new KeyLocation({ epoch: 1 }, 0, 'old handle', search);
  expect(await Promise.allSettled([location.current('stale'), location.current('fresh')])).toMatchObject([
    { status: 'rejected' },
    { value: 'new handle' },
  ]);
});
