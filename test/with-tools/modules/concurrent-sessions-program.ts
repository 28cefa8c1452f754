/** Opens and closes many sessions of a TPM at once, and prints how many handles the module gave out twice. */

import { promisify } from 'node:util';
import { asyncCalls, loadToken } from '../../../hsm-adapters/pkcs11/sessions/token-access.ts';
import { tpm2 } from '../../../hsm-adapters/profiles/tpm2.ts';

const ROUNDS = 100;
const SESSIONS_EACH = 200;

const [module, label] = process.argv.slice(2);
const { cryptoki, token } = loadToken(module, tpm2, { label });
const administration = asyncCalls(cryptoki, token, tpm2);
const openForPool = promisify(cryptoki.openSessionOffThread.bind(cryptoki));
const close = promisify(cryptoki.closeSessionOffThread.bind(cryptoki));

const openInEveryWay = () => [
  openForPool(token.slot, 'read-only'),
  administration.openSession('read-only'),
  cryptoki.openSession(token.slot, 'read-only'),
];

let duplicates = 0;
for (let round = 0; round < ROUNDS; round += 1) {
  const sessions = await Promise.all(Array.from({ length: SESSIONS_EACH }, openInEveryWay).flat());
  const distinct = new Map(sessions.map((session) => [session.toString('hex'), session]));
  duplicates += sessions.length - distinct.size;
  await Promise.all(distinct.values().map((session) => close(session)));
}
process.stdout.write(`${duplicates} duplicate handles\n`);
