CREATE OR REPLACE VIEW turnover AS
SELECT name, state, sum(amount) FROM customer c JOIN invoice i ON i.customer = c.id GROUP BY name, state;
