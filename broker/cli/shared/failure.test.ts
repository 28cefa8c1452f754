import { expect, it } from 'vitest';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { loadSvid } from '../../client/transport/svid.ts';
import { failureReportOf, reportJson } from './failure.ts';

it.each([
  ['RATE_LIMITED', { attempts_left: '0' }, 'this record is locked'],
  ['CIPHERTEXT_REJECTED', { attempts_left: '0', request_id: 'a' }, 'this record is locked'],
  ['CIPHERTEXT_REJECTED', { attempts_left: '1', request_id: 'a' }, 'check the key'],
  ['DEADLINE_EXCEEDED', { attempts_left: '1', request_id: 'a' }, 'a longer --timeout'],
  ['RATE_LIMITED', {}, 'waiting does not help'],
  ['APPROVAL_REQUIRED', { approval: 'a1', approvers: 'too-few' }, 'approvals show a1'],
  ['RATE_LIMITED', { retry_after: '2s' }, 'try again in 2 seconds'],
  ['RATE_LIMITED', { retry_after: '0.02s' }, 'try again in 1 second'],
  ['RATE_LIMITED', { retry_after: '2584711.478s' }, 'try again in 30 days'],
  ['BUSY', { clock: 'outvoted' }, 'lastmile clock show'],
  ['CONFLICT', { cause: 'token-state', remedy: 'run `lastmile config reload`' }, 'lastmile config reload'],
  ['BUSY', { cause: 'token-overloaded' }, 'too slow or too few'],
  ['STATE_UNAVAILABLE', { cause: 'member-absent' }, 'start the absent member'],
  ['CONFLICT', { cause: 'database-unreachable' }, "cannot reach the cluster's database"],
  ['RATE_LIMITED', { cause: 'records-locked' }, 'raise `decryptionEpoch`'],
  ['CONFLICT', { cause: 'rotation-waiting' }, 'lastmile keys rotation show KEY'],
  ['CLIENT_CLOSED', {}, 'create a new client'],
  ['CREDENTIAL_FROZEN', { cause: 'cut-off' }, 'lastmile ca renew NAME --new-key'],
] as const)('the hint for %s with %j says "%s"', (reason, metadata, hint) => {
  const error = new LastmileError(reason, 'failed', { performed: 'no', metadata });
  expect(failureReportOf(error)?.advice).toContain(hint);
});

it.each([{}, { cause: 'of-a-later-release' }, { cause: 'constructor' }])(
  'blames nothing for the metadata %j',
  (metadata) => {
    const error = new LastmileError('STATE_UNAVAILABLE', 'failed', { performed: 'no', metadata });
    expect(failureReportOf(error).advice).toBe(
      'try again later; an operator can find the cause with `lastmile status`',
    );
  },
);

it('keeps the JSON key for an error that has no hint', () => {
  const metadata = { cause: 'of-a-later-release' };
  const error = new LastmileError('CONFLICT', 'failed', { performed: 'no', metadata });
  expect(reportJson(failureReportOf(error))).toMatchObject({ error: { advice: '', metadata } });
});

it.each(['certificateFile', 'keyFile', 'trustBundleFile'])(
  'says what is wrong with the PEM text in %s',
  async (part) => {
    const pki = await createTestPki({ trustDomain: 'example.org' });
    const { certificatePem, keyPem } = await pki.issue({ spiffeId: 'spiffe://example.org/api' });
    const files = { certificateFile: certificatePem, keyFile: keyPem, trustBundleFile: certificatePem };
    const adviceFor = async (text: string) =>
      (await loadSvid({ ...files, [part]: text }).catch(failureReportOf)).advice;
    for (const separator of ['', ' ', '\\n']) {
      expect(await adviceFor(files[part].replaceAll('\n', separator))).toContain('restore the line breaks');
    }
    expect(await adviceFor(files[part].slice(0, 80))).toContain('correct the file or the PEM text');
  },
);
