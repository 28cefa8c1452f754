// @module-tag heavy

/** Changes every key of the configuration schema, and compares posture's verdict with an oracle that shares no rule. */

import { hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { type Case, edited, generate } from '../../../../test/fakes/instance/config-cases.ts';
import { type ConfigDocument, configSchema } from '../../../server/config/schema.ts';
import { securitySettings } from '../../../server/config/security-settings.ts';
import type { ListedMember } from '../../../state/tables/member-rows.ts';
import { driftRows } from './drift.ts';
import { takeSnapshot } from './snapshot.ts';

const SEED = 1;

/** Matches keys by their last parts. */
const keys = (text: string) => new RegExp(`(^|\\.)(${text.trim().split(/\s+/).join('|')})$`);

// The oracle: every change fails, except these.
const IRRELEVANT = keys(`
  ^version ^policy record_items.* certificate (broker|pages|publication|sinks.0|cluster|database|otlp).key dns_name
  ek_certificate_file endorsement_password_file jwks_token_file headers_file secret..* password.* database.user
  pin.(file|credential|command) next_pin.* gateways public_port create_key compression queue_size sessions hang_limit
  (sinks.0|database|otlp).timeout max_deadline max_connections max_connection_age max_stream.* traces.* log_level
  added_at origin_file`);
/** Lower means a smaller number, false, a shorter list, loopback, or an earlier value of an enum. */
const SAFE_TO_LOWER = keys(`
  administrators workloads control address listen.metrics credential_lifetime self_signed jwt_svid extra_.*
  jwks_refresh jwks_max_age (issuers|hardware).0.require strength max_lifetime rebind rebinds_per_hour ek_certificate
  tcb_statuses measures_workload .*interval public_tiles refusal_.* first_entry max_lag tokens.0.groups delay
  learning_period acknowledge_pinned signals..* tls never_promoted grace accept isolation.mode
  max_connections_per_address max_requests_per_workload pin.sealed chat.context renewal.lifetime pin_max_age
  sha256_fingerprints
  accepted_risks..*`);
const SAFE_TO_RAISE = keys(`
  ^profile min_tcb..* crls keep timeout mandatory events give_up_after enabled otlp.metrics pin.sealed
  accepted_risks..*`);
const SAFE_TO_REMOVE = keys(`
  (trust_domains|issuers|hardware|statements|members).1 pages retention hardware.0.spiffe_id extra_.*
  ek_certificate tcb_statuses measures_workload never_promoted accept isolation.mode move_(from|to)
  accepted_risks..*`);
const SAFE_TO_ADD = keys(`
  evidence ek_file min_tcb.* crls repository_id data_id witnesses pin.sealed tokens.0.require.* metrics_file
  sinks.1`);

/** Skips the checks between keys, so that one document can set all of them. Each path has different content. */
function snapshotOf(document: unknown, recordedMembers: readonly ListedMember[] = []) {
  const parsed = document as ConfigDocument;
  const isolation = { mode: parsed.isolation.mode ?? 'users', uidBase: parsed.isolation.uid_base };
  const config = { settings: { parsed, written: {} }, directory: '/', isolation };
  const settings = securitySettings(config, ({ path }) => hash('sha256', path), recordedMembers);
  return takeSnapshot([{ origin: 'a', access: { policy: Buffer.from('version: 1\n'), settings } }], []);
}

it('weakening any one setting fails posture, and tightening it passes', () => {
  const cases: Case[] = [];
  const document = generate('', configSchema, SEED, cases);
  const wrong: string[] = [];
  for (const { key, low, high } of cases) {
    const lower = snapshotOf(edited(document, key.split('.'), low));
    const higher = snapshotOf(edited(document, key.split('.'), high));
    const moves = [
      ['up', driftRows(lower, higher), low === undefined ? SAFE_TO_ADD : SAFE_TO_RAISE],
      ['down', driftRows(higher, lower), low === undefined ? SAFE_TO_REMOVE : SAFE_TO_LOWER],
    ] as const;
    for (const [move, rows, safe] of moves) {
      const worst = rows.find(({ result }) => result !== 'pass')?.result ?? 'pass';
      const expected = IRRELEVANT.test(key) || safe.test(key) ? 'pass' : 'fail';
      if (worst !== expected) wrong.push(`${key} ${move} ${JSON.stringify([low, high])}: ${worst}`);
    }
  }
  expect(wrong).toEqual([]);
  expect(cases.length).toBeGreaterThan(400);
});

it('fails for a member that the journal adds, but not for recording the listed ones', () => {
  const document = generate('', configSchema, SEED, []) as ConfigDocument;
  const listed = document.cluster!.members.map((one) => ({ origin: one.origin, publicKey: one.public_key }));
  const before = snapshotOf(document);
  expect(driftRows(before, snapshotOf(document, listed))).toEqual([]);
  expect(
    driftRows(before, snapshotOf(document, [...listed, { origin: 'new', publicKey: 'k' }])),
  ).toMatchObject([{ subject: 'cluster.members[new] at a', result: 'fail' }]);
});
