package account

import (
	"bytes"
	"fmt"
	"image"
	"image/draw"
	"image/png"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pquerna/otp"
	"github.com/pquerna/otp/totp"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// An enrolment has two calls. The first stores nothing: the seed travels in a sealed ticket that only the same session can use.
// The second proves with a code that the app has the seed, so a failed scan locks no one out.
const (
	ticketPurpose = "totp " // and the session's id
	ticketLife    = 10 * time.Minute
)

// EventFactorRemoved is the audit event for the removal of a second factor.
const EventFactorRemoved = "user.second_factor_removed"

type ticket struct {
	Seed      string `json:"s"` // base32
	ExpiresAt int64  `json:"t"` // Unix milliseconds
}

type enrolmentBody struct {
	URI       string `json:"uri"`
	Secret    string `json:"secret"`
	QRCode    []byte `json:"qr_code"` // PNG
	Ticket    string `json:"ticket"`
	ExpiresAt string `json:"expires_at"`
}

// factorBody is a second factor as its user sees it.
type factorBody struct {
	CreatedAt         string `json:"created_at"`
	RecoveryCodesLeft int    `json:"recovery_codes_left"`
}

// newFactorBody returns nil if the user has no second factor.
func newFactorBody(user *state.User) *factorBody {
	if user.FactorAt == 0 {
		return nil
	}
	return &factorBody{CreatedAt: web.FormatTime(user.FactorAt), RecoveryCodesLeft: len(strings.Fields(user.RecoveryHashes))}
}

// enrollingUser returns the caller's account if it can get a second factor.
func (s *Service) enrollingUser(c *edge.Call) (*state.User, error) {
	user, err := s.OwnAccount(c)
	if err != nil {
		return nil, err
	}
	if user.FactorAt != 0 {
		return nil, web.NewProblem(http.StatusConflict, state.CodeConflict, "the account already has a second factor; remove it first")
	}
	return user, nil
}

func (s *Service) handleBeginEnrolment(c *edge.Call) error {
	var req struct {
		Password string `json:"password"`
	}
	if err := c.DecodeOptional(&req); err != nil {
		return err
	}
	user, err := s.enrollingUser(c)
	if err != nil {
		return err
	}
	if err := s.Reauthenticate(c, user, req.Password); err != nil {
		return err
	}
	secrets, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	key, err := totp.Generate(totp.GenerateOpts{Issuer: s.serviceName(), AccountName: user.Username, Period: stepSeconds})
	if err != nil {
		return fmt.Errorf("make a seed: %w", err)
	}
	t := ticket{Seed: key.Secret(), ExpiresAt: c.Now.Add(ticketLife).UnixMilli()}
	body := enrolmentBody{URI: key.URL(), Secret: t.Seed, ExpiresAt: web.FormatTime(t.ExpiresAt)}
	if body.QRCode, err = qrCode(key); err != nil {
		return fmt.Errorf("draw a QR code: %w", err)
	}
	if body.Ticket, err = secrets.SealOAuth(ticketPurpose+c.Principal.SessionID, t); err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, body)
}

// serviceName returns the name that authenticator apps show beside the user name. It must not have a colon.
func (s *Service) serviceName() string {
	if u, err := url.Parse(s.cfg.HTTP.PublicURL); err == nil && u.Hostname() != "" && !strings.Contains(u.Hostname(), ":") {
		return u.Hostname()
	}
	return "Sluice"
}

// qrCode returns the key's URI as a PNG image. It adds the white margin that scanners need on a dark page.
func qrCode(key *otp.Key) ([]byte, error) {
	const size, margin = 240, 20
	code, err := key.Image(size, size)
	if err != nil {
		return nil, err
	}
	framed := image.NewGray(code.Bounds().Inset(-margin))
	draw.Draw(framed, framed.Bounds(), image.White, image.Point{}, draw.Src)
	draw.Draw(framed, code.Bounds(), code, image.Point{}, draw.Src)
	var file bytes.Buffer
	err = png.Encode(&file, framed)
	return file.Bytes(), err
}

func (s *Service) handleEnrol(c *edge.Call) error {
	var req struct {
		Ticket string `json:"ticket"`
		Code   string `json:"code"`
	}
	if err := c.Decode(&req); err != nil {
		return err
	}
	user, err := s.enrollingUser(c)
	if err != nil {
		return err
	}
	secrets, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	var t ticket
	if _, ok := secrets.OpenOAuth(ticketPurpose+c.Principal.SessionID, req.Ticket, &t); !ok || t.ExpiresAt <= c.Now.UnixMilli() {
		return web.Invalid("ticket", "has expired or does not belong to this session; start again")
	}
	step, ok := stepOf(plainCode(req.Code), t.Seed, c.Now)
	if !ok {
		return web.Invalid("code", "must be the six digits that the authenticator app shows now; check the device's clock")
	}
	sealed, err := s.cfg.Sealer.Seal(state.SeedPurpose(user.ID), []byte(t.Seed))
	if err != nil {
		return fmt.Errorf("seal a seed: %w", err)
	}
	codes, hashes := newRecoveryCodes(user.ID)
	set := state.SetSecondFactor{SealedSeed: sealed, Step: step, RecoveryHashes: hashes}
	if err := s.setFactor(c, user, set, "user.second_factor_added"); err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, map[string][]string{"recovery_codes": codes})
}

func (s *Service) handleRemoveFactor(c *edge.Call) error {
	var req struct {
		Password string `json:"password"`
		Code     string `json:"code"`
	}
	if err := c.DecodeOptional(&req); err != nil {
		return err
	}
	user, err := s.OwnAccount(c)
	if err != nil {
		return err
	}
	if user.FactorAt == 0 {
		return web.NewProblem(http.StatusNotFound, state.CodeNotFound, "the account has no second factor")
	}
	if err := s.Reauthenticate(c, user, req.Password); err != nil {
		return err
	}
	if err := s.spendCode(c, user, "code", req.Code, removalGuesses(user)); err != nil {
		return err
	}
	if err := s.setFactor(c, user, state.SetSecondFactor{}, EventFactorRemoved); err != nil {
		return err
	}
	return c.NoContent()
}

// setFactor proposes a change of the caller's second factor, which ends the other sessions.
func (s *Service) setFactor(c *edge.Call, user *state.User, set state.SetSecondFactor, event string) error {
	set.UserID, set.SessionID, set.OldFactorAt, set.At = user.ID, c.Principal.SessionID, user.FactorAt, c.Now.UnixMilli()
	set.Audit = replica.InOrder(
		c.Event(event, user.PersonalOrg, replica.KindUser, user.ID),
		c.Event("session.ended", user.PersonalOrg, replica.KindUser, user.ID, "reason", endFactorChanged),
	)
	_, err := c.Propose(set)
	return err
}
