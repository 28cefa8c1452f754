import { expect, it } from 'vitest';
import { makeLogSigner } from '../../../../test/fakes/audit/log-signer.ts';
import { signNote } from '../../publish/signers.ts';
import { parseVerifierKey } from '../note.ts';
import {
  formatOriginList,
  type ListedLog,
  logsServing,
  type OriginList,
  verifyOriginList,
} from './origins.ts';

const day = (n: number) => `2026-03-0${n}T00:00:00.000Z`;
const logOf = (origin: string): ListedLog => ({ origin, verifierKey: makeLogSigner(origin).verifierKey });
const old = { ...logOf('old'), until: day(3) };
const young = { ...logOf('young'), from: day(5) };
const list: OriginList = { issued: day(6), expires: day(9), logs: [old, young] };

it('accepts a signed list of audit log names only if it is unmodified and signed by the trusted key', async () => {
  const signer = makeLogSigner('security');
  const keys = [parseVerifierKey(signer.verifierKey)];
  const note = await signNote(formatOriginList(list), [signer]);
  expect(verifyOriginList(note, keys)).toEqual(list);
  expect(() => verifyOriginList(note.replace(/log old.*\n/, ''), keys)).toThrow('is wrong');
  expect(() => verifyOriginList(note, [parseVerifierKey(old.verifierKey)])).toThrow('no known key');
});

it("selects, from the list of a deployment's audit logs, those that were in service during a given period", () => {
  expect(logsServing(list, day(2), day(5))).toEqual([old, young]);
  expect(logsServing(list, day(3), day(4))).toEqual([]);
});

it.each([
  ['twice', { logs: [old, logOf('old')] }],
  ['not a list', { logs: [] }],
  ['expires before', { expires: day(1) }],
  ['ends before', { logs: [{ ...old, from: day(4) }] }],
  ['written like', { issued: '2026-02-30T00:00:00.000Z' }],
])('rejects an invalid list of audit log origins with an error containing "%s"', (message, change) => {
  expect(() => formatOriginList({ ...list, ...change })).toThrow(message);
});
