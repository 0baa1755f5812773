"""A FastAPI application whose document and sign-in have the same paths as Sluice's."""

from fastapi import Body, Depends, FastAPI, Request
from fastapi.security import OAuth2PasswordBearer

app = FastAPI(title="Parcels")


@app.post("/api/v1/auth/login")
def login(request: Request, username: str = Body(embed=True)):
    return {"profile": str(request.url_for("profile", name=username))}


@app.get("/api/v1/users/{name}")
def profile(name: str):
    return {"name": name}


@app.get("/session")
def session(token: str = Depends(OAuth2PasswordBearer("/api/v1/auth/login"))):
    return {"token": token}
