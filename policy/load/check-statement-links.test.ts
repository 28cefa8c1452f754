import { expect, it } from 'vitest';
import { policyOf, QUORUM, refusals } from '../../test/fakes/approvals/quorum-policy.ts';

const BUILD = { issuer: 'build', subject: 'request.digest' };
const SCAN = { issuer: 'scan', subject: 'request.digest' };
const LINK = 'claims.build.commit == claims.github.sha';
const refused = (when, statements = [BUILD], bind = ['github:sha']) =>
  refusals(policyOf({ ...QUORUM, bind }, { when, statements }));

it.each([
  undefined,
  'claims.build.commit != claims.github.sha',
  'claims.build.commit == "a" && claims.github.sha == "b"',
  'claims.build.ref == claims.github.ref',
  'claims.build.commit == claims.build.sha',
  `${LINK} || claims.github.ref == "main"`,
  `!(${LINK})`,
])('refuses a rule that binds a commit and requires provenance, with the condition %s', (when) => {
  expect(refused(when)).toContain(`add \`${LINK}\``);
});

it.each([
  LINK,
  `(claims.github.ref == "a" || claims.github.ref == "b") && ${LINK}`,
  'claims["github"]["sha"] == claims.build.source_sha',
  'claims.build.uri.endsWith("@" + claims.github.sha)',
])('accepts %s as the link between provenance and the run', (when) => {
  expect(refused(when)).toBe('');
});

it("needs no link without a bound commit, for the caller's image, or for a scan of a linked artefact", () => {
  expect(refused(undefined, [BUILD], ['run_id'])).toBe('');
  expect(refused(undefined, [{ ...SCAN, subject: '"sha256:" + workload.path[0]' }])).toBe('');
  expect(refused(LINK, [BUILD, SCAN])).toBe('');
});
