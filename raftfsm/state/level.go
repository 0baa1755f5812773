package state

// Level is the newest level of commands and records that this version can read. It grows by one with each release that adds
// any.
//
// A cluster has a level too, as part of its state. The leader lets no command above that level into the log, and raises the
// level only after every member has confirmed that it knows the new one. So an older version never finds an entry at which it
// would have to stop. A database or snapshot of a higher level than Level is refused.
const Level uint64 = Level16

// Floor is the level of the previous release, and the lowest at which a node serves. Below it, a node only applies its log and raises
// the level. So only the state machine, which must apply old logs, names the levels up to the floor.
const Floor uint64 = Level15

// The levels, and what each changed. Other code names a level by one of these constants. The table of commands has the level of
// each command, and the tag "level" has that of a field. A constant such as [OwnerLevel] names one feature of a level.
const (
	// Level1 is the level of the builds before 0.2.0, and of a state that has no [ClusterLevel].
	Level1 = 1

	// Level2 is the level of 0.2.0.
	//   - The cluster has a level, and can recover from a lost majority.
	//   - The gossip keys and the key for secrets at rest can be replaced.
	Level2 = 2

	// Level3 is the level of 0.3.0.
	//   - The log's time is that of the newest entry, so it can go back.
	//   - Users: invitations, reset codes, normalized passwords, more kinds of hashes, and a bound on memberships. A password
	//     change can remove identities and keys. The name of a deleted user stays taken.
	//   - Sessions can act for any organization of their user. Every token spent within the grace period may come again.
	//   - Providers: identities have an issuer, sign-ins have PKCE challenges, and a reused code ends its session. The verified
	//     owner of an address can take it from the account that registered it first.
	//   - Keys are counted, can get tokens, and are bound by the key that made them. The plan caps a key's own limit.
	//   - Signing: ES256 replaces HS256, and a new key replaces one that has signed nothing. Other issuers' tokens can be revoked.
	//   - Cursors have a checksum, and stored answers are sealed under their Idempotency-Key.
	//   - Resets have an owner. Rosters are bounded, and removed nodes are forgotten.
	Level3 = 3

	// Level4 is the level of 0.4.0.
	//   - Keys can have an owner, metadata, allowed networks and any prefix, and can be disabled.
	//   - Organizations have metadata, and an operator can be the actor of a command.
	//   - Limits can have calendar windows, with pledges, and with resets that last up to a year.
	//   - The state keeps usage.
	Level4 = 4

	// Level5 is the level of 0.5.0.
	//   - The log keeps the quotas, and takes no more pledges. It also keeps balances, holds and slots.
	//   - Owners have records, and organizations can be sellers.
	//   - Keys can be suspended, follow their maker's terms, and rotate themselves. The rules tell test keys from live keys, and
	//     know If-Match and metadata_patch.
	//   - Usage has labels, gaps, and a bound for each organization.
	//   - Webhooks, blocks, and claims of requests whose effect is outside the log.
	//   - Nodes can stand in for each other, and lost shares can be restored. A full list of resets can make room.
	Level5 = 5

	// Level6 is the level of 0.6.0.
	//   - Quotas: offers and bookings. A cost is booked under the terms that admitted its request.
	//   - Balances: negative and pooled grants, refills on billing days, and holds with usage or a fixed price.
	//   - Users can have a second factor. A user with too many sessions loses the one that was refreshed longest ago.
	//   - The rules record who can know a key's secret, bound what a tenant stores, and erase ended keys.
	//   - Rows of usage have the owner's day.
	//   - Lists of blocks, standby nodes, and the default organization.
	Level6 = 6

	// Level7 is the level of 0.7.0.
	//   - Some commands may exceed [MaxCommandSize].
	//   - A user's address can change. An identity can claim an account that an operator has made, imported or reset.
	//   - The rules take several steps to revoke a user's keys, to prune blocks, and to move an owner's quotas to a new billing day.
	//   - A list of blocks shortens no block.
	//   - The blocks of a list share their note. An ended session drops its user agent and spent tokens. The organizations that
	//     end with a user drop their overrides.
	//   - Operators have an owner's rights, create organizations, and delete users. What they delete is erased at once. An organization
	//     ends only with its owner's account. Enabling and rotating may use a full tenant's reserve.
	//   - An organization counts for the account whose key made it, and moves to a new owner who changes something in it. One
	//     account can take only a part of another user's memberships.
	//   - An invitation ends with its sender's secret. The rules count wrong codes, and record where a user got keys' secrets.
	//   - Quotas hold advances, and only admitted requests name a period's plan. A balance reserves nothing that ended grants cover.
	//   - A balance writes an event if a lost node takes some of its units, and the leader books such losses at once.
	//   - Gossip carries each node's applied index. A route's host may have underscores.
	Level7 = 7

	// Level8 is the level of 0.8.0.
	//   - A route can be sticky, and can take a key as HTTP Basic or after another scheme of Authorization.
	//   - CORS preflights have their own counter. The live settings may have limits.registration and limits.ipv6_prefix.
	//   - The state keeps the excess that restores of lost shares allow, and refuses a second restore of the same losses.
	//   - The plan does not cap the limit of a key that an operator creates.
	//   - The rules record why a key is revoked, and operators can undo a revocation. Whatever ends a key also applies to such a key.
	//   - Deletions and removals leave tombstones, and erasure keeps the hashes of keys for 30 days. Records can return from a backup.
	//   - The settings remember which text was last applied from the nodes' settings_file.
	//   - A route can have a wildcard host, and be free of the basic limit. A policy can count by host, header or segment.
	//   - The limiter's records keep the units that nodes grant each other after a change of the roster.
	//   - A new roster keeps a small limit or burst whole on one node.
	//   - A policy can have a price for the events of a broken stream, and a route can cancel a stream that its client has left.
	//   - Usage has rows for the requests whose answer stated no final cost.
	//   - A node draws ahead for a quota's next period, and renews its allowance without the log. A draw that
	//     arrives after its part has ended can start a recall. A period keeps its limit and plan if a reset has deleted its allowances.
	//   - A balance knows the dates of its next refill, and nodes keep their allowances across that refill.
	//   - The file of the Raft log stores large entries apart.
	//   - A restore keeps the cluster's signing keys.
	//   - A seller's owner cannot delete it either.
	Level8 = 8

	// Level9 is the level of 0.9.0.
	//   - A quota's ended window pays its debt with the units that it gets back, and takes the costs of requests that outlive it.
	//   - The quotas note when the log's time is behind. Bookings and draws for a later period then wait.
	//   - A new billing day is refused if a period has ended since its dates were computed.
	//   - An allowance that a reset has deleted keeps its totals until its node has seen the reset. The next one has no old advances.
	//   - A loss lists the counters that a jump of the clock has cost. A quota stays in a next period that a clock has begun early.
	//   - The state records each run that revokes all keys of an organization, and each key names its run. A run also holds for the keys
	//     that a deletion has ended. A backup's newer revocation replaces an older one. A deleted key can be revoked without its descendants.
	Level9 = 9

	// Level10 is the level of 0.10.0.
	//   - The state keeps the usernames of the lines that an import has refused or renamed.
	//   - An address is verified or not, and a user may have to verify it first. A mailed code takes an address from such a user.
	//   - The state keeps the public listener's certificates, and the accounts at their authorities.
	//   - A quota's ended window takes the whole costs of its requests, under the limit that admitted them.
	//   - A route's CORS origin can have any scheme.
	//   - A webhook can select all organizations.
	//   - An invitation can be for an e-mail address.
	//   - Linking an identity can end with a code, which the user's session redeems.
	Level10 = 10

	// Level11 is the level of 0.11.0.
	//   - The live settings can say which routes forward preflights, and whose tokens and which networks a route takes.
	//   - A route can forward a verified token. An issuer's keys can be in the settings, and a policy can count by its headers.
	//   - A balance's allowance remembers its previous era, whose grants pay for the requests that they have admitted.
	//   - A locked account corrects its address without a code. Even if it is disabled, it loses the address to an operator, an import,
	//     a provider or a mailed code. A mailed code does not verify an address twice.
	//   - An import names a locked account only by its id. It can add a user without an address, and mark an address as unverified.
	//   - A member keeps the invited address. An invitation that ends with a key's secret is kept until it expires.
	Level11 = 11

	// Level12 is the level of 0.12.0.
	//   - An issuer's jwks can be in PEM, or have only keys with coordinates of another size.
	//   - A route in the live settings can have parent and bypasses.
	//   - The live settings can have scopes.self_service.
	//   - The entry of a negative grant names the grants that it has taken from.
	//   - A disabled user's keys in sellers can keep working.
	Level12 = 12

	// Level13 is the level of 0.13.0.
	//   - An operator can disable an organization.
	//   - A policy in the live settings, and a row of its prices, can have token_prices.
	//   - The command that opens a hold can claim an Idempotency-Key.
	Level13 = 13

	// Level14 is the level of 0.14.0.
	//   - The refills of idle periods pay a balance's debt and its late costs.
	//   - Holds and changes of balances wait for a refill that is due, and for the log's time after an outage.
	//   - A settlement and an expiry bring the present dates of the hold's quotas and balances.
	//   - A claim names its hold, so that a retry can complete it. Freeing the claim releases the hold.
	Level14 = 14

	// Level15 is the level of 0.15.0.
	//   - A restore goes through the log.
	//   - Only requests, settlements and imports cause a quota's notices. A notice that lacks its period's dates asks for them.
	//   - Deleting a balance that is not empty has another outcome than outdated dates.
	Level15 = 15

	// Level16 is the level of 0.16.0.
	//   - A sliding window keeps its limit in every span of one window. The limiter's packets have hints and releases for that.
	//     A quota's record knows when each part had its last admission.
	//   - Near a quota's end, a draw makes the other nodes return their allowances.
	//   - A hold that has expired without a cost can still be settled.
	//   - A negative grant can name the grant that it refunds.
	//   - The level can rise to the floor without a silent member.
	//   - An account remembers that an operator or an import has made it.
	Level16 = 16
)

// RaiseLevel raises the cluster's level; a lower or equal one changes nothing. Refused with CodeInvalid if it is above Level: a
// version that does not know a level cannot say what belongs to it.
type RaiseLevel struct {
	Level uint64 `cbor:"1,keyasint"`
}

// CommandType implements Command.
func (RaiseLevel) CommandType() uint16 { return TypeRaiseLevel }

// ForceLevel is a [RaiseLevel] that some members have not confirmed. An older version stops at it, because it does not know the command.
// It would only refuse a RaiseLevel, and then apply the later entries under the wrong rules.
type ForceLevel RaiseLevel

// CommandType implements Command.
func (ForceLevel) CommandType() uint16 { return TypeForceLevel }

// ClusterLevel is the record of the cluster's level. A state without it is of level 1.
type ClusterLevel struct {
	Level uint64 `cbor:"1,keyasint"`
}
