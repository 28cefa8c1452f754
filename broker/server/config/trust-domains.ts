/** Defines the keys of lastmile.yaml for trust domains, their bundle sources and the broker's SVID. */

import { z } from 'zod';
import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import type { Findings } from '../../common/config/file-checks.ts';
import { markAsPath } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, type Reload, setting } from '../../common/config/setting.ts';
import type { Egress } from '../../common/http/proxy.ts';
import { toEgress } from './egress.ts';
import type { ConfigDocument } from './schema.ts';

/** These keys are governed together, as the effective source of each trust domain's bundle. */
export const BUNDLE_SOURCE: Reload = { kind: 'governed', as: 'bundle-source' };

const file = () => markAsPath('trust-bundle', z.string().min(1).max(4096)).optional();
const spiffeId = () =>
  z
    .string()
    .refine((id) => trustDomainOf(id) !== undefined, 'must be a SPIFFE ID with a path')
    .optional();

export const trustDomainName = () =>
  z.string().regex(/^[a-z0-9._-]{1,255}$/, 'must be 1 to 255 of a-z, 0-9, dot, dash and underscore');

const endpointUrl = z
  .string()
  .max(2048)
  .refine(
    (url) => /^https:\/\/[^/@\s\\]+(\/\S*)?$/.test(url) && URL.canParse(url),
    'must be an https URL without user or password',
  );

const endpoint = group({
  url: setting(endpointUrl, {
    description: 'The endpoint’s `https://` URL. Redirects are not followed.',
    reload: BUNDLE_SOURCE,
    security: rules.ENDPOINT,
  }),
  profile: setting(z.enum(['https_web', 'https_spiffe']), {
    description: 'How the server is verified: by its host name, or by its X.509-SVID.',
    reload: BUNDLE_SOURCE,
    security: rules.ANY,
  }),
  ca: setting(file(), {
    description:
      'For `https_web`: a PEM file with the CA certificates that verify the server, replacing the public roots.',
    reload: BUNDLE_SOURCE,
    security: rules.TRUST_FILE,
  }),
  spiffe_id: setting(spiffeId(), {
    description: 'For `https_spiffe`: the SPIFFE ID of the server.',
    reload: BUNDLE_SOURCE,
    security: rules.ANY,
  }),
});

const trustDomain = group({
  name: setting(trustDomainName(), {
    description:
      'The trust domain’s name. You can list the broker’s own `trust_domain` here instead of setting `trust_bundle`.',
    reload: BUNDLE_SOURCE,
    security: rules.ITEM_NAME,
  }),
  bundle_file: setting(file(), {
    description:
      'A file with the trust bundle, in the same formats as `trust_bundle`. With `endpoint`, it is the initial bundle, used until the first fetch.',
    reload: BUNDLE_SOURCE,
    security: rules.TRUST_FILE,
  }),
  endpoint: setting(endpoint.optional(), {
    description: 'The trust domain’s SPIFFE bundle endpoint.',
    reload: BUNDLE_SOURCE,
    security: rules.ANY,
  }),
});

export const trustDomainsSchema = setting(z.array(trustDomain).max(32).default([]), {
  description:
    'Additional trust domains whose workloads may connect. See [identity](../concepts/identity.md). A trust domain without `bundle_file` or `endpoint` gets its bundle from `workload_api`.',
  reload: BUNDLE_SOURCE,
  security: rules.ADDING_WEAKENS,
});

const socket = z.string().regex(/^(unix:\/|tcp:\/\/)\S{1,4096}$/, 'must be unix:///path or tcp://IP:port');

const workloadApi = group({
  socket: setting(socket.optional(), {
    description: '`unix:///path` or `tcp://IP:port`. Default: `$SPIFFE_ENDPOINT_SOCKET`.',
    reload: BUNDLE_SOURCE,
    security: rules.ANY,
  }),
  spiffe_id: setting(spiffeId(), {
    description: 'Selects the broker’s X.509-SVID if the agent supplies several. Defaults to the first.',
    reload: LIVE,
    security: rules.ANY,
  }),
});

export const workloadApiSchema = setting(workloadApi.optional(), {
  description:
    'The SPIFFE Workload API. It supplies every bundle that has no other source, and the broker’s X.509-SVID if `broker.certificate` is omitted.',
  reload: BUNDLE_SOURCE,
  security: rules.ANY,
});

/** Paths are absolute. With neither `file` nor `endpoint`, the bundle comes from the Workload API. */
export interface TrustDomainConfig {
  readonly name: string;
  readonly file: { readonly key: string; readonly path: string } | undefined;
  /** The endpoint profile is `https_spiffe` if `spiffeId` is set, and `https_web` otherwise. */
  readonly endpoint?:
    | {
        readonly url: string;
        readonly ca: TrustDomainConfig['file'];
        readonly spiffeId: string | undefined;
        readonly egress: Egress | undefined;
      }
    | undefined;
}

/** Returns all accepted trust domains, starting with the broker's own. */
export function toTrustDomains(
  document: ConfigDocument,
  at: (path: string) => string,
): readonly TrustDomainConfig[] {
  const named = (key: string, path?: string) => (path === undefined ? undefined : { key, path: at(path) });
  const listed = document.trust_domains.map(({ name, bundle_file, endpoint }) => ({
    name,
    file: named(`trust_domains[${name}].bundle_file`, bundle_file),
    endpoint: endpoint && {
      url: endpoint.url,
      ca: named(`trust_domains[${name}].endpoint.ca`, endpoint.ca),
      spiffeId: endpoint.spiffe_id,
      egress: toEgress(document.egress),
    },
  }));
  const own = listed.find(({ name }) => name === document.trust_domain) ?? {
    name: document.trust_domain,
    file: named('trust_bundle', document.trust_bundle),
  };
  return [own, ...listed.filter((domain) => domain !== own)];
}

export function checkTrustDomains(document: ConfigDocument, findings: Findings): void {
  const { trust_domain: own, trust_domains: listed, trust_bundle, workload_api: api, broker } = document;
  const names = listed.map(({ name }) => name);
  if (trust_bundle === undefined && !names.includes(own) && api === undefined)
    findings.add(['trust_domain'], 'has no bundle: add `trust_bundle` or `workload_api`');
  if (
    [broker.certificate, broker.key].includes(undefined) &&
    (api === undefined || broker.certificate !== broker.key)
  )
    findings.add(
      ['broker'],
      '`broker` needs both `certificate` and `key`, or neither of them and `workload_api`',
    );
  if (
    api?.spiffe_id !== undefined &&
    (broker.certificate !== undefined || trustDomainOf(api.spiffe_id) !== own)
  )
    findings.add(
      ['workload_api', 'spiffe_id'],
      `must be in ${own}, and cannot be combined with \`broker.certificate\``,
    );
  if (
    api !== undefined &&
    broker.certificate !== undefined &&
    toTrustDomains(document, String).every((one) => one.file ?? one.endpoint)
  )
    findings.add(
      ['workload_api'],
      'supplies nothing: leave out `trust_bundle`, or `broker.certificate` and `broker.key`',
    );
  for (const [i, { name, bundle_file, endpoint }] of listed.entries()) {
    const add = (message: string, ...path: string[]) => findings.add(['trust_domains', i, ...path], message);
    if (names.indexOf(name) < i || (name === own && trust_bundle !== undefined))
      add(`${name} has a bundle already: bundles are never merged`, 'name');
    if ((bundle_file ?? endpoint ?? api) === undefined)
      add(`${name} needs \`bundle_file\`, \`endpoint\` or \`workload_api\``);
    if (endpoint === undefined) continue;
    const server = trustDomainOf(endpoint.spiffe_id ?? '');
    if (endpoint.profile === 'https_web') {
      if (server !== undefined) add('`https_web` takes no `spiffe_id`', 'endpoint');
    } else if (server === undefined || endpoint.ca !== undefined)
      add('`https_spiffe` needs `spiffe_id` and takes no `ca`', 'endpoint');
    else if (name === own && server !== own)
      add(`the server must be in ${own}: ${server} could otherwise make itself an administrator`, 'endpoint');
    else if (server === name && bundle_file === undefined)
      add(`the server is in ${name} itself: the first fetch needs \`bundle_file\``, 'endpoint');
    else if (server !== own && !names.includes(server))
      add(`the server is in ${server}: add that to \`trust_domains\``, 'endpoint');
  }
}

function trustDomainOf(id: string): string | undefined {
  try {
    const { trustDomain, segments } = parseSpiffeId(id);
    return segments.length === 0 ? undefined : trustDomain;
  } catch (error) {
    if (!(error instanceof SpiffeIdError)) throw error;
    return undefined;
  }
}
