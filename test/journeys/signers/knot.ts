/** Runs Knot as the guide says. Every zone that it serves must validate from the first DS record. */

import { expect } from 'vitest';
import { eventually, type Site } from '../harness/site.ts';
import type { SignerGuide } from './signer-guide.ts';
import { records, signersOf, ZONE } from './zone.ts';

const serverSettings = (folder: string): string => `server:
  rundir: ${folder}
  listen: 127.0.0.1@53
log:
  - target: stderr
    any: notice
database:
  storage: ${folder}
acl:
  - id: local
    address: 127.0.0.1
    action: transfer
template:
  - id: default
    storage: ${folder}
    acl: local`;

export class Knot {
  readonly #site: Site;
  readonly #signer: SignerGuide;
  #rollover = '';

  constructor(site: Site, signer: SignerGuide) {
    this.#site = site;
    this.#signer = signer;
  }

  /** Fills the pool, starts Knot and gives its DS record to the parent. */
  async start(): Promise<void> {
    const site = this.#site;
    const { guide } = this.#signer;
    const lifetime = 'zsk-lifetime: 30d';
    const settings = guide.take('Knot', { [lifetime]: `${lifetime}\n    propagation-delay: 2` });
    site.write('example.org.zone', ZONE);
    site.write('knot.conf', `${serverSettings(site.directory)}\n${settings}\n`);
    await guide.next('Knot');
    await eventually(() => this.#transfer());
    site.write('parent.ds', await guide.next('Knot'));
    this.#rollover = guide.take('Knot');
  }

  /** Rolls the zone-signing key, until Knot has destroyed the old one. Returns the new key's tag. */
  async roll(): Promise<string> {
    const { keys, log } = this.#signer;
    const released = keys('released').length;
    await this.#site.run(this.#rollover);
    while (keys('released').length === released) {
      await this.#validatedZone();
      expect(log()).not.toMatch(/error:|CKR_/);
    }
    return await this.sign();
  }

  async restart(): Promise<void> {
    await this.#signer.restart();
    await eventually(() => this.#transfer());
  }

  /** Signs the whole zone again, and returns the zone-signing key's tag. */
  async sign(): Promise<string> {
    await this.#site.run('knotc -c knot.conf --blocking --timeout 0 zone-sign example.org');
    const zone = await this.#validatedZone();
    expect(records(zone, 'DNSKEY')).toHaveLength(2);
    expect(signersOf(zone)).toHaveLength(1);
    return signersOf(zone).join();
  }

  #transfer(): Promise<string> {
    return this.#site.run('kdig @127.0.0.1 example.org AXFR +noall +answer +noidn +timeout=60');
  }

  async #validatedZone(): Promise<string> {
    const zone = await this.#transfer();
    this.#site.write('served', zone);
    await this.#site.run('ldns-verify-zone -k parent.ds served');
    return zone;
  }
}
