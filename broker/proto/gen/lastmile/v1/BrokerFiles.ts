// Original file: broker/proto/lastmile/v1/admin.proto


export interface BrokerFiles {
  'config'?: (string);
  'policy'?: (string);
  'configStamp'?: (string);
  'configSha256'?: (string);
  'isCluster'?: (boolean);
  'trustDomains'?: (string)[];
  'administrators'?: (string)[];
  'dnsName'?: (string);
  'stateDirectory'?: (string);
}

export interface BrokerFiles__Output {
  'config': (string);
  'policy': (string);
  'configStamp': (string);
  'configSha256': (string);
  'isCluster': (boolean);
  'trustDomains': (string)[];
  'administrators': (string)[];
  'dnsName': (string);
  'stateDirectory': (string);
}
