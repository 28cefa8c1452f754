/** The certificates, keys and trust bundle that the listeners go by, followed as their files change. */

import type { LastmileConfig } from '../config/config.ts';
import type { Prepared } from '../config/config-part.ts';
import type { Place } from '../config/places.ts';
import { configuredUsers } from '../config/process-users.ts';
import { type FileContent, readContent } from '../files/file-content.ts';
import { WatchedFiles } from '../files/watched-files.ts';
import type { GatewayConfiguration, TlsMaterial } from '../gateway/protocol.ts';
import { type JwtAuthority, readBundleFile, type SpiffeBundle } from '../identity/bundles/spiffe-bundle.ts';
import { Fetcher } from '../identity/fetch/parent/fetcher.ts';
import { IdentityError } from '../identity/identity.ts';
import { lifeStage } from '../identity/x509/lifetime.ts';
import {
  readServerCertificate,
  type ServerCertificate,
  ServerCertificateError,
} from '../identity/x509/server-certificate.ts';
import type { Log } from '../telemetry/log.ts';
import { type Ending, EndingsTold, endingCertificate, endingRoots, endingWarning } from './endings.ts';
import { NotTaken, type Outcome, TakenFiles } from './taken-files.ts';

/** The broker cannot start with these files. */
export class TlsError extends Error {
  override readonly name = 'TlsError';
}

interface TlsInForceOptions {
  readonly config: Pick<LastmileConfig, 'places' | 'profile' | 'isolation' | 'trustDomain'>;
  readonly log: Log;
  /** Milliseconds since the epoch. The machine's own clock: it is what clients go by. */
  readonly now?: () => number;
}

/** What is in force now is another one than at the last call. */
export interface TlsChange {
  readonly isBundleNew: boolean;
}

/** A file and what is in force of it. */
interface TlsFile {
  readonly place: Place;
  /** SHA-256, hex. */
  readonly inForce: string;
  /** Why the file is not in force; empty when it is. */
  readonly refusal: string;
}

/** Called in the turn in which something new came into force. What it returns settles when new connections get it. */
type TlsFollower = (change: TlsChange) => unknown;

const MAX_BYTES = 1 << 20;

/**
 * What the listeners show and whom they believe: certificate and key of the broker, those of the pages and of what is
 * published, and the trust bundle. Watched, and taken up whole or not at all: a file that cannot be used is refused and
 * told of, and what was in force stays.
 *
 * A bad certificate keeps no root in force that was taken away: each stands for itself.
 */
export class TlsInForce {
  /** For bundle endpoints, and for the JWKS of issuers. */
  readonly fetcher: Fetcher;
  readonly #log: Log;
  readonly #now: () => number;
  readonly #broker: TakenFiles<ServerCertificate>;
  readonly #pages: TakenFiles<ServerCertificate> | undefined;
  readonly #publication: TakenFiles<ServerCertificate> | undefined;
  readonly #bundle: TakenFiles<SpiffeBundle>;
  #watched: WatchedFiles;
  #followed: Promise<unknown> = Promise.resolve();
  readonly #followers = new Set<TlsFollower>();
  readonly #counters = new Set<(authority: string) => number>();
  readonly #told: EndingsTold;

  private constructor(options: TlsInForceOptions, files: ReadonlyMap<string, FileContent>) {
    const { config, log, now = Date.now } = options;
    this.#log = log;
    this.fetcher = new Fetcher(configuredUsers(config.isolation).fetcher, log);
    this.#now = now;
    this.#told = new EndingsTold(log);
    const place = (key: string): Place => {
      const found = config.places.find((candidate) => candidate.key === key);
      if (found === undefined) throw new Error(`lastmile.yaml has no ${key}`);
      return found;
    };
    this.#broker = new TakenFiles(
      {
        places: [place('broker.certificate'), place('broker.key')],
        judging: config,
        read: ([certificate = '', key = ''], before) => successor(certificate, key, before, now()),
      },
      files,
    );
    const https = (listener: string): TakenFiles<ServerCertificate> | undefined =>
      config.places.some(({ key }) => key === `${listener}.certificate`)
        ? new TakenFiles(
            {
              places: [place(`${listener}.certificate`), place(`${listener}.key`)],
              judging: config,
              // Its clients go by its DNS name: it need not be an X.509-SVID.
              read: ([certificate = '', key = ''], before) =>
                successor(certificate, key, before && { ...before, uri: undefined }, now()),
            },
            files,
          )
        : undefined;
    this.#pages = https(PAGES);
    this.#publication = https(PUBLICATION);
    this.#bundle = new TakenFiles(
      {
        places: [place('trust_bundle')],
        judging: config,
        read: ([pem = ''], before) => readBundle(config.trustDomain, pem, before !== undefined, now()),
      },
      files,
    );
    this.#watched = this.#watcher();
  }

  #watcher(): WatchedFiles {
    return new WatchedFiles({
      paths: this.#all().flatMap(({ places }) => places.map(({ path }) => path)),
      maxBytes: MAX_BYTES,
      // Every time: what was refused for the time, or for a file's mode, becomes good without a change of content.
      looked: (contents) => {
        this.#offer(contents);
        this.#told.tell(this.endings(), this.#now());
      },
      onTrouble: (message, error) => this.#log('warn', message, { error: String(error) }),
    });
  }

  /** @throws TlsError when there is nothing to start with. What has ended or is not valid yet is taken, and told of. */
  static async open(options: TlsInForceOptions): Promise<TlsInForce> {
    const paths = options.config.places.filter(({ key }) => KEYS.includes(key)).map(({ path }) => path);
    const contents = await Promise.all(paths.map((path) => readContent(path, MAX_BYTES)));
    try {
      const opened = new TlsInForce(options, new Map(contents.map((content) => [content.path, content])));
      opened.#told.tell(opened.endings(), opened.#now());
      return opened;
    } catch (error) {
      if (!(error instanceof NotTaken)) throw error;
      throw new TlsError(error.message, { cause: error });
    }
  }

  /** Of the broker's own trust domain. */
  get bundle(): SpiffeBundle {
    return this.#bundle.value;
  }

  /** Of every trust domain that is served. When one changes, followers are told `isBundleNew`. */
  get bundles(): readonly SpiffeBundle[] {
    return [this.bundle];
  }

  /** The keys that sign the JWT-SVIDs of a trust domain; none when it is not served. */
  jwtAuthorities(trustDomain: string): readonly JwtAuthority[] {
    return this.bundles.find((bundle) => bundle.trustDomain === trustDomain)?.jwtAuthorities ?? [];
  }

  /** SHA-256, hex, of the trust bundle's file as it was taken. */
  get bundleSha256(): string {
    return this.#bundle.sha256[0] ?? '';
  }

  /** For gateways of this role. A key goes to the process that shows its certificate, and to no other. */
  material(role: GatewayConfiguration['role'] | 'publication'): TlsMaterial {
    if (role === 'publication') {
      if (this.#publication === undefined) throw new Error('lastmile.yaml has no listen.publication');
      const { certificate, key } = this.#publication.value;
      return { certificate, key, trustBundle: [] };
    }
    const { certificate, key } = this.#broker.value;
    const pages = role === 'control' ? this.#pages?.value : undefined;
    return {
      certificate,
      key,
      trustBundle: this.bundle.roots.map(String),
      ...(pages === undefined ? {} : { pages: { certificate: pages.certificate, key: pages.key } }),
    };
  }

  /** The SPIFFE ID in the broker's own certificate; empty if it has none. */
  get brokerId(): string {
    return this.#broker.value.uri ?? '';
  }

  /** The broker's own certificate has ended: nobody who checks it connects any more. */
  get hasEnded(): boolean {
    return lifeStage(this.#broker.value, this.#now()) === 'ended';
  }

  /** @returns what ends it */
  follow(follower: TlsFollower): () => void {
    this.#followers.add(follower);
    return () => this.#followers.delete(follower);
  }

  /** Asked how many connections rest on an authority, by the SHA-256 of its DER. */
  countConnectionsBy(counter: (authority: string) => number): void {
    this.#counters.add(counter);
  }

  startWatching(): Promise<void> {
    return this.#watched.start();
  }

  /** Reads the files now. */
  look(): Promise<void> {
    return this.#watched.look();
  }

  /** Settles when new connections get what came into force last. */
  followed(): Promise<unknown> {
    return this.#followed;
  }

  /** Files at other paths have to pass the same checks as a replaced file. @throws NotTaken */
  async prepare(next: Pick<LastmileConfig, 'places'>): Promise<Prepared | undefined> {
    const moves: (() => void)[] = [];
    for (const taken of this.#all()) {
      const places = taken.places.map(({ key }) => next.places.find((place) => place.key === key)!);
      if (places.every(({ path }, i) => path === taken.places[i]!.path)) continue;
      const files = await Promise.all(places.map(({ path }) => readContent(path, MAX_BYTES)));
      moves.push(
        taken.moveTo(places as [Place, ...Place[]], new Map(files.map((file) => [file.path, file]))),
      );
    }
    if (moves.length === 0) return undefined;
    return {
      commit: () => {
        const before = this.bundleSha256;
        for (const move of moves) move();
        this.#watched.close();
        this.#watched = this.#watcher();
        return Promise.all([this.#tell({ isBundleNew: this.bundleSha256 !== before }), this.startWatching()]);
      },
    };
  }

  close(): void {
    this.#watched.close();
    this.#followers.clear();
    void this.fetcher.close();
  }

  files(): readonly TlsFile[] {
    return this.#all().flatMap(({ places, sha256, refusal }) =>
      places.map((place, i) => ({ place, inForce: sha256[i] ?? '', refusal })),
    );
  }

  refusals(): readonly string[] {
    return this.#all().flatMap(({ places: [place], refusal }) =>
      refusal === '' ? [] : [`${place.key}: the file is not in force, the one before it is: ${refusal}`],
    );
  }

  warnings(): readonly string[] {
    const now = this.#now();
    return [...this.refusals(), ...this.endings().flatMap((ending) => endingWarning(ending, now) ?? [])];
  }

  /** Everything whose end somebody would notice. */
  endings(): readonly Ending[] {
    const shown = [
      [this.#broker, 'clients refuse the broker then, operators too'] as const,
      ...(this.#pages === undefined ? [] : [[this.#pages, 'browsers refuse the pages then'] as const]),
      ...(this.#publication === undefined
        ? []
        : [[this.#publication, 'verifiers get no public keys then'] as const]),
    ];
    const count = (authority: string): number =>
      [...this.#counters].reduce((sum, counter) => sum + counter(authority), 0);
    return [
      ...shown.flatMap(([{ value, places }, consequence]) =>
        endingCertificate(places[0], value, consequence),
      ),
      ...endingRoots(this.#bundle.places[0], this.bundle, count),
    ];
  }

  #all(): readonly Pick<TakenFiles<unknown>, 'places' | 'sha256' | 'refusal' | 'moveTo'>[] {
    return [this.#broker, this.#pages, this.#publication, this.#bundle].filter(
      (taken) => taken !== undefined,
    );
  }

  #offer(contents: readonly FileContent[]): void {
    const files = new Map(contents.map((content) => [content.path, content]));
    const lines: (() => void)[] = [];
    const bundle = this.#take(this.#bundle, files, lines, ({ roots }) => ({
      roots: roots.length,
    }));
    const ends = ({ notAfter }: ServerCertificate) => ({ ends: moment(notAfter) });
    this.#take(this.#broker, files, lines, ends);
    for (const taken of [this.#pages, this.#publication])
      if (taken !== undefined) this.#take(taken, files, lines, ends);
    if (lines.length === 0) return;
    // Whoever reads such a line may connect by the new file at once.
    void this.#tell({ isBundleNew: bundle === 'taken' }).then(() => {
      for (const line of lines) line();
    });
  }

  #tell(change: TlsChange): Promise<unknown> {
    this.#followed = Promise.all([...this.#followers].map((follower) => follower(change)));
    return this.#followed;
  }

  #take<T>(
    taken: TakenFiles<T>,
    files: ReadonlyMap<string, FileContent>,
    lines: (() => void)[],
    facts: (value: T) => Record<string, string | number>,
  ): Outcome {
    const outcome = taken.offer(files);
    const [{ key, path }] = taken.places;
    const fields = { key, file: path };
    if (outcome === 'taken') {
      const all = { ...fields, ...facts(taken.value) };
      lines.push(() => this.#log('info', 'a file came into force', all));
    }
    if (outcome === 'put-back') this.#log('info', 'a file is what is in force again', fields);
    else if (outcome === 'refused')
      this.#log('error', 'a file was refused: the one before it stays in force', {
        ...fields,
        why: taken.refusal,
      });
    return outcome;
  }
}

const PAGES = 'listen.pages';
const PUBLICATION = 'listen.publication';
const KEYS: readonly string[] = [
  'broker.certificate',
  'broker.key',
  `${PAGES}.certificate`,
  `${PAGES}.key`,
  `${PUBLICATION}.certificate`,
  `${PUBLICATION}.key`,
  'trust_bundle',
];

/** @throws NotTaken for what is wrong, and for what would serve worse than what is in force */
function successor(
  certificate: string,
  key: string,
  before: ServerCertificate | undefined,
  now: number,
): ServerCertificate {
  const next = asNotTaken(() => readServerCertificate(certificate, key));
  if (before === undefined) return next;
  const stage = lifeStage(next, now);
  if (stage === 'ended') throw new NotTaken(`the certificate has ended at ${moment(next.notAfter)}`);
  if (stage === 'not-yet')
    throw new NotTaken(`the certificate is not valid before ${moment(next.notBefore)}: compare the clocks`);
  if (before.uri !== undefined && next.uri !== before.uri)
    throw new NotTaken(
      `the certificate is for ${next.uri ?? 'no SPIFFE ID'}, and clients know the broker as ${before.uri}: restart the broker if that is meant`,
    );
  return next;
}

function readBundle(trustDomain: string, text: string, isAnother: boolean, now: number): SpiffeBundle {
  const bundle = asNotTaken(() => readBundleFile(trustDomain, text));
  if (isAnother && bundle.roots.every((root) => !(now <= root.validToDate.getTime())))
    throw new NotTaken('every root of it has ended');
  return bundle;
}

function asNotTaken<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    const isKnown = error instanceof ServerCertificateError || error instanceof IdentityError;
    if (!isKnown) throw error;
    throw new NotTaken(error.message, { cause: error });
  }
}

function moment(time: number): string {
  return Number.isNaN(time) ? 'a time that cannot be read' : new Date(time).toISOString();
}
