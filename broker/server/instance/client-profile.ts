/** Defines the client profiles that `--as NAME` selects, in development and production instances. */

/** Standard gRPC clients verify a DNS name. Only the broker's certificate has this one. */
export const BROKER_DNS_NAME = 'lastmile.internal';

export interface ConnectionSettings {
  /** `host:port` of KeyUse. */
  readonly target: string;
  /** `host:port` of Admin, Audit and Approvals. */
  readonly control: string;
  /** The exact SPIFFE ID that the broker must prove. */
  readonly brokerId: string;
  /** For TLS clients that verify DNS names instead of SPIFFE IDs. Absent if `broker.dns_name` is not set. */
  readonly brokerDnsName?: string | undefined;
  /** Relative to the instance, or absolute. */
  readonly trustBundle: string;
}

/** The content of `client/<name>.json`. Paths are relative to the instance. */
export interface ClientProfile extends ConnectionSettings {
  readonly certificate: string;
  readonly key: string;
  /** Present while the broker manages this file. */
  readonly maintained?: string;
}
