/** The cluster backend for the port suites: each call is encoded, signed, appended, read back and applied. */

import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach } from 'vitest';
import type { Journal } from '../../../broker/state/cluster/journal.ts';
import { Member } from '../../../broker/state/cluster/member/member.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import type { Way } from './suites.ts';

/** Call this at the top of a test file. @param empty returns an empty journal for a one-broker cluster */
export function throughJournal(name: string, empty: () => Promise<Journal>): Way {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519');
  const members = new Map([['a', publicKey]]);
  let opened = new AsyncDisposableStack();
  afterEach(async () => {
    await opened.disposeAsync();
    opened = new AsyncDisposableStack();
  });

  async function memberOf(store: StateStore): Promise<Member> {
    opened.defer(() => store.close());
    const directory = mkdtempSync(join(tmpdir(), 'lastmile-ports-'));
    opened.defer(() => rmSync(directory, { recursive: true }));
    const member = await Member.open({
      store,
      journal: await empty(),
      name: 'test',
      origin: 'a',
      privateKey,
      members: () => members,
      reviewMembershipChange: async () => undefined,
      reviewGapAcceptance: async () => undefined,
      acceptsLoss: () => false,
      scratchFile: join(directory, 'snapshot.db'),
      log: () => undefined,
    });
    return opened.adopt(member, () => member.close());
  }

  // Suites need their ports synchronously, some before any test runs, so the first call creates the cluster.
  const open = (): StateStore => {
    const store = new StateStore(':memory:');
    let opening: Promise<Member> | undefined;
    store.sharing = {
      call: async (...step) => {
        opening ??= memberOf(store);
        return (await opening).call(...step);
      },
    };
    return store;
  };
  return { name, open, reach: (port) => port };
}
