import { PassThrough } from 'node:stream';
import { expect, it } from 'vitest';
import { LastmileError } from '../../client/transport/errors.ts';
import { failureReportOf } from '../shared/failure.ts';
import { callWithApproval } from './request-options.ts';

it('a waiting command reports a rejection before it asks again', async () => {
  const stderr = new PassThrough();
  const metadata = { cooldown: 'rejected', retry_after: '30s' };
  const pause = new LastmileError('RATE_LIMITED', 'rejected: untested', { performed: 'no', metadata });
  await callWithApproval({ stderr }, { waitForApproval: 60 }, async ({ onRetry }) => onRetry(1, pause));
  expect(String(stderr.read())).toBe('rejected: untested; asking again in 30s\n');
  expect(failureReportOf(pause).advice).toMatch(/rejection is final.* try again in/);
});
