import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { failureOf, KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { makeMaterial } from '../../../test/fakes/tokens/fake-token-crypto.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import type { ImportKeyOptions } from '../../keys/new-key-request.ts';
import { logKeyAlarms } from './log-key.ts';

const LOG_KEY = 'lastmile/log';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['one', 'two']);
});
afterEach(() => fixture.close());

const warnings = (): string => warningsOf(logKeyAlarms(LOG_KEY, fixture)).join('\n');

describe('the audit log key', () => {
  it('warns until the log key is created', async () => {
    expect(warnings()).toMatch(
      /it has no key; .*`lastmile keys create lastmile\/log --purpose sign --algorithm Ed25519`/,
    );
    await expectAlarm('log-key-missing', logKeyAlarms(LOG_KEY, fixture));
    await fixture.create(LOG_KEY, 'Ed25519');
    expect(warnings()).toBe('');
  });

  it("warns if the key's token is down but not if it is drained, and refuses to recreate the key while the token is down", async () => {
    await fixture.create(LOG_KEY, 'Ed25519');
    fixture.token.drain();
    expect(warnings()).toBe('');
    fixture.token.setState('down');
    await expectAlarm('log-key-unavailable', logKeyAlarms(LOG_KEY, fixture));
    expect(warnings()).toContain(
      'the log is not signed now: token one is down; entries are still written, and will be signed when the key is available again; repair or restore its token',
    );
    const again = await failureOf(fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] }));
    expect(again.message).toContain('exists already; recreate it only if');
  });

  it('allows recreating a permanently lost log key, but no other key', async () => {
    const first = await fixture.create(LOG_KEY, 'Ed25519');
    await fixture.create('app/k', 'Ed25519', { tokens: ['one'] });
    fixture.token.initialiseAgain('serial-new');
    // The old token may return until an operator accepts its replacement.
    expect((await failureOf(fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] }))).message).toContain(
      'exists already',
    );
    await fixture.token.accept('serial-new');
    await fixture.keys.settled();
    expect(warnings()).toMatch(/^the log is not signed any more, its key is lost: no configured token has/);
    await expectAlarm('log-key-lost', logKeyAlarms(LOG_KEY, fixture));

    const second = await fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] });
    expect(second).toMatchObject({ id: 'lastmile/log#2', state: 'active' });
    expect(fixture.catalog.find(LOG_KEY, 0)).toBe(second);
    // The public key is kept to verify the last checkpoints that it signed.
    expect(fixture.catalog.versions(LOG_KEY)).toMatchObject([
      { state: 'destroyed', objects: [{ publicKey: first.objects[0]!.publicKey }] },
      { version: 2 },
    ]);
    await fixture.catalog.reload();
    expect(fixture.catalog.versions(LOG_KEY).map(({ state }) => state)).toEqual(['destroyed', 'active']);
    expect(warnings()).toBe('');
    expect((await failureOf(fixture.create('app/k', 'Ed25519'))).message).toBe('key app/k exists already');
  });

  it('can be recreated each time it disappears from its token, even on the same token', async () => {
    for (const number of [1, 2, 3]) {
      const version = await fixture.create(LOG_KEY, 'Ed25519', { tokens: ['one'] });
      expect(version.id).toBe(`lastmile/log#${number}`);
      fixture.token.remove(version.objects[0]!.ckaId);
      fixture.token.login();
      await fixture.keys.settled();
      expect(warnings()).toContain('its key is lost');
    }
  });

  it('cannot be replaced as lost while a token that may hold it has been unreachable since startup', async () => {
    await fixture.create(LOG_KEY, 'Ed25519', { tokens: ['one'] });
    // The token has a new name or label, and has been down since startup.
    fixture.token.knownSerial = undefined;
    fixture.token.setState('down');
    expect(warnings()).toContain('the log is not signed now');
    const again = await failureOf(fixture.create(LOG_KEY, 'Ed25519', { tokens: ['two'] }));
    expect(again.message).toContain('exists already');
  });

  it('advises ES256 if no token has EdDSA', async () => {
    for (const { info } of fixture.tokens) Object.assign(info, { algorithms: ['ES256'] });
    expect(logKeyAlarms(LOG_KEY, fixture)[0].remedy[0].command).toContain('--algorithm ES256');
  });

  it('advises importing the next version if all are retired', async () => {
    await fixture.catalog.changeStates([await fixture.create(LOG_KEY, 'Ed25519')], 'deactivated');
    const { remedy } = await expectAlarm('log-key-retired', logKeyAlarms(LOG_KEY, fixture));
    expect(remedy[1].command).toContain("--token one --label 'lastmile/log#2'");
  });

  const imported = (source: ImportKeyOptions['source']): Promise<unknown> =>
    fixture.administration.importKey({
      ...{ key: LOG_KEY, purpose: '', algorithms: ['Ed25519'], token: 'one', verify: '' },
      source,
    });

  it('refuses to import a log key that may have existed outside a token', async () => {
    const blob = Buffer.from('a wrapped key');
    fixture.token.acceptBlob(blob, makeMaterial({ type: 'ed25519' }));
    const wrapped = { blob, unwrappingKeyId: '01', mechanism: 'aes-kwp', publicKeyPem: '' };
    expect(await failureOf(imported(wrapped))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(fixture.token.imports).toEqual([]);

    const object = { label: 'theirs', spec: { type: 'ed25519' }, purpose: 'sign' } as const;
    const theirs = { local: true, alwaysSensitive: true, neverExtractable: true, modifiable: false };
    for (const [i, more] of [
      { local: false },
      { alwaysSensitive: false },
      { neverExtractable: false },
    ].entries()) {
      const ckaId = `0${i}`.repeat(16);
      fixture.token.place({ ...object, ckaId }, { ...theirs, copyable: false, ...more });
      expect(await failureOf(imported({ ckaId })), ckaId).toMatchObject({ reason: 'KEY_UNUSABLE' });
    }
    const ckaId = 'ab'.repeat(16);
    fixture.token.place({ ...object, ckaId }, { ...theirs, copyable: false });
    await imported({ ckaId });
    expect(warnings()).toBe('');
  });
});
