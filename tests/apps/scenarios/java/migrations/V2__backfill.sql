ALTER TABLE invoice ALTER tax TYPE numeric(12, 2), ADD token uuid DEFAULT gen_random_uuid();
ALTER TABLE customer ADD email text;
UPDATE customer SET email = lower(name) || '@example.com';
ALTER TABLE customer ALTER email SET NOT NULL;
CREATE FUNCTION add_tax() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.tax = NEW.amount * 0.2; RETURN NEW; END $$;
CREATE TRIGGER add_tax BEFORE INSERT OR UPDATE ON invoice FOR EACH ROW EXECUTE FUNCTION add_tax();
ANALYZE customer;
